// The sender of franz-go; ../__init__.py describes its arguments and lines. It takes no settings.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: franz BOOTSTRAP TOPIC PARTITIONS VALUE")
	}
	topic, value := os.Args[2], []byte(os.Args[4])
	partitions, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	records := make([]*kgo.Record, partitions)
	for {
		var seconds float64
		if _, err := fmt.Scanln(&seconds); err != nil {
			return
		}
		count := 0
		for began := time.Now(); count == 0 || time.Since(began).Seconds() < seconds; count++ {
			for i := range records {
				records[i] = &kgo.Record{Topic: topic, Partition: int32(i), Value: value}
			}
			if err := client.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
				log.Fatal(err)
			}
		}
		fmt.Println(count)
	}
}
