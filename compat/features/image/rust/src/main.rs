//! Apache Kafka's module of testcontainers with the image of klamm: prints each record that is read after a restart.

use chrono::Utc;
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::ClientBuilder;
use rskafka::record::Record;
use testcontainers_modules::kafka::apache;
use testcontainers_modules::testcontainers::{runners::AsyncRunner, ContainerAsync, ImageExt};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const TOPIC: &str = "orders";

async fn open(kafka: &ContainerAsync<apache::Kafka>) -> Result<(PartitionClient, bool)> {
    let bootstrap = format!("127.0.0.1:{}", kafka.get_host_port_ipv4(apache::KAFKA_PORT).await?);
    let client = ClientBuilder::new(vec![bootstrap]).build().await?;
    let is_new = client.list_topics().await?.iter().all(|topic| topic.name != TOPIC);
    if is_new {
        client.controller_client()?.create_topic(TOPIC, 1, 1, 5_000).await?;
    }
    Ok((client.partition_client(TOPIC, 0, UnknownTopicHandling::Retry).await?, is_new))
}

async fn produce(partition: &PartitionClient, text: &str) -> Result<()> {
    let record = Record { key: None, value: Some(text.into()), headers: Default::default(), timestamp: Utc::now() };
    partition.produce(vec![record], Compression::NoCompression).await?;
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let kafka = apache::Kafka::default().with_name("klamm").with_tag("8.3.0").start().await?;

    produce(&open(&kafka).await?.0, "before").await?;
    kafka.stop_with_timeout(Some(1)).await?;
    kafka.start().await?;
    let (partition, is_new) = open(&kafka).await?;
    assert!(!is_new, "the topic is gone after a restart");
    produce(&partition, "after").await?;
    let (records, _) = partition.fetch_records(0, 1..1_000_000, 1_000).await?;
    for record in records {
        println!("{}", String::from_utf8(record.record.value.unwrap_or_default())?);
    }
    kafka.rm().await?;
    Ok(())
}
