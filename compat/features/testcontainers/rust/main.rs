//! Uses the Kafka modules of Testcontainers for Rust. See test_modules.py for what it prints.

use chrono::Utc;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::client::ClientBuilder;
use rskafka::record::Record;
use testcontainers_modules::kafka::{apache, confluent};
use testcontainers_modules::testcontainers::core::{ContainerPort, ExecCommand};
use testcontainers_modules::testcontainers::{runners::AsyncRunner, Image};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const TOPIC: &str = "orders";

async fn round_trip(port: u16) -> Result<()> {
    let client = ClientBuilder::new(vec![format!("127.0.0.1:{port}")]).build().await?;
    client.controller_client()?.create_topic(TOPIC, 1, 1, 5_000).await?;
    let partition = client.partition_client(TOPIC, 0, UnknownTopicHandling::Retry).await?;
    let record = Record { key: None, value: Some("hello".into()), headers: Default::default(), timestamp: Utc::now() };
    partition.produce(vec![record], Compression::NoCompression).await?;
    for each in partition.fetch_records(0, 1..1_000_000, 1_000).await?.0 {
        println!("record: {}", String::from_utf8(each.record.value.unwrap_or_default())?);
    }
    Ok(())
}

async fn use_kafka(image: impl Image, port: ContainerPort, tool: &str) -> Result<()> {
    let kafka = image.start().await?;
    round_trip(kafka.get_host_port_ipv4(port).await?).await?;
    let mut result = kafka.exec(ExecCommand::new(format!("{tool} --list --exclude-internal").split(' '))).await?;
    let output = String::from_utf8(result.stdout_to_vec().await?)?;
    println!("exec: {} {}", result.exit_code().await?.ok_or("the tool is still running")?, output.trim());
    Ok(kafka.rm().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let apache_tool = "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9093";
    let confluent_tool = "kafka-topics --bootstrap-server localhost:9092";
    match std::env::args().nth(1).as_deref() {
        Some("apache") => use_kafka(apache::Kafka::default(), apache::KAFKA_PORT, apache_tool).await,
        Some("confluent") => use_kafka(confluent::Kafka::default(), confluent::KAFKA_PORT, confluent_tool).await,
        other => Err(format!("unknown scenario {other:?}").into()),
    }
}
