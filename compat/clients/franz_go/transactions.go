package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type transform struct {
	address
	Name     string `json:"name"`
	Protocol string `json:"protocol"`
	Input    string `json:"input"`
	Output   string `json:"output"`
	Members  int    `json:"members"`
	Records  int    `json:"records"`
}

// runTransform lets the members of a group copy records in upper case, each in transactions of its own, and returns
// the number of committed and aborted ones. Every member aborts its first transaction.
func runTransform(ctx context.Context, args transform) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	work, done := context.WithCancel(ctx)
	defer done()
	var (
		mutex                      sync.Mutex
		copied, committed, aborted int
		failures                   = make(chan error, args.Members)
	)
	for member := range args.Members {
		session, err := openSession(args, member)
		if err != nil {
			return nil, err
		}
		defer session.Close()
		go func() {
			isFirst := true
			for work.Err() == nil {
				records := session.PollRecords(work, args.Records/10).Records()
				if len(records) == 0 {
					continue
				}
				ended, err := copyRecords(ctx, session, records, args.Output, kgo.TransactionEndTry(!isFirst))
				if err != nil {
					failures <- fmt.Errorf("member %d: %w", member, err)
					return
				}
				mutex.Lock()
				if ended {
					committed++
					copied += len(records)
				} else {
					aborted++
				}
				isAll := copied >= args.Records
				mutex.Unlock()
				isFirst = false
				if isAll {
					done()
				}
			}
			failures <- nil
		}()
	}
	for range args.Members {
		if err := <-failures; err != nil {
			return nil, err
		}
	}
	return map[string]int{"copied": copied, "committed": committed, "aborted": aborted}, ctx.Err()
}

func openSession(args transform, member int) (*kgo.GroupTransactSession, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(args.Bootstrap),
		kgo.ClientID("compat-franz-go"),
		kgo.TransactionalID(fmt.Sprintf("%s-%d", args.Name, member)),
		kgo.ConsumerGroup(args.Name),
		kgo.ConsumeTopics(args.Input),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(100 * time.Millisecond),
		kgo.Balancers(kgo.RangeBalancer()),
	}
	if args.Protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	return kgo.NewGroupTransactSession(options...)
}

func copyRecords(
	ctx context.Context, session *kgo.GroupTransactSession, records []*kgo.Record, topic string, commit kgo.TransactionEndTry,
) (bool, error) {
	if err := session.Begin(); err != nil {
		return false, err
	}
	copies := make([]*kgo.Record, 0, len(records))
	for _, record := range records {
		copies = append(copies, &kgo.Record{Topic: topic, Value: []byte(strings.ToUpper(string(record.Value)))})
	}
	if err := session.ProduceSync(ctx, copies...).FirstErr(); err != nil {
		return false, err
	}
	return session.End(ctx, commit)
}

type readAll struct {
	address
	Topic     string `json:"topic"`
	Committed bool   `json:"committed"`
}

// runReadAll returns the values of all records in a topic, sorted.
func runReadAll(ctx context.Context, args readAll) (any, error) {
	found, err := withAdmin(ctx, args.Bootstrap, func(ctx context.Context, admin *kadm.Client) (any, error) {
		return admin.ListCommittedOffsets(ctx, args.Topic)
	})
	if err != nil {
		return nil, err
	}
	ends := map[int32]int64{}
	offsets := map[int32]kgo.Offset{}
	found.(kadm.ListedOffsets).Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			ends[end.Partition], offsets[end.Partition] = end.Offset, kgo.NewOffset().AtStart()
		}
	})
	isolation := kgo.ReadUncommitted()
	if args.Committed {
		isolation = kgo.ReadCommitted()
	}
	client, err := connect(
		args.Bootstrap,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{args.Topic: offsets}),
		kgo.FetchIsolationLevel(isolation),
		// The last record of a transaction is a marker, and shows that nothing follows.
		kgo.KeepControlRecords(),
	)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 60*time.Second)
	defer cancel()
	values := []string{}
	for len(ends) > 0 && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			if !record.Attrs.IsControl() {
				values = append(values, string(record.Value))
			}
			if record.Offset+1 >= ends[record.Partition] {
				delete(ends, record.Partition)
			}
		})
	}
	slices.Sort(values)
	return values, ctx.Err()
}

type share struct {
	address
	Group   string `json:"group"`
	Topic   string `json:"topic"`
	Records int    `json:"records"`
}

// runShare reads as a member of a share group until it has accepted the given number of records. It releases each
// record when it comes for the first time. The result is the sorted values.
func runShare(ctx context.Context, args share) (any, error) {
	client, err := connect(args.Bootstrap, kgo.ShareGroup(args.Group), kgo.ConsumeTopics(args.Topic))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	if err := readFromStart(ctx, client, args.Group); err != nil {
		return nil, err
	}
	seen := map[int64]bool{}
	accepted := []string{}
	for len(accepted) < args.Records && ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			if seen[record.Offset] {
				record.Ack(kgo.AckAccept)
				accepted = append(accepted, string(record.Value))
			} else {
				seen[record.Offset] = true
				record.Ack(kgo.AckRelease)
			}
		})
	}
	slices.Sort(accepted)
	return accepted, ctx.Err()
}

// readFromStart sets share.auto.offset.reset; kadm has no call for the configs of groups.
func readFromStart(ctx context.Context, client *kgo.Client, group string) error {
	config := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	config.Name, config.Value = "share.auto.offset.reset", kmsg.StringPtr("earliest")
	resource := kmsg.NewIncrementalAlterConfigsRequestResource()
	resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeGroupConfig, group
	resource.Configs = append(resource.Configs, config)
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, resource)
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Resources[0].ErrorCode)
}
