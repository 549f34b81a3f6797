// Command robustness sends Kubernetes' requests to the endpoints in its arguments, which must serve
// one empty store, until its input ends. It then checks what it saw with etcd's own validators.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
)

const (
	prefix  = "/registry/pods/"
	lastKey = prefix + "last"
	keys    = 16
	writers = 2 // of each endpoint
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(endpoints []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	ids, began := identity.NewIDProvider(), time.Now()
	var clients []*client.RecordingClient
	for i := range writers * len(endpoints) {
		c, err := client.NewRecordingClient(endpoints[i%len(endpoints):][:1], ids, began)
		if err == nil {
			_, err = c.Get(ctx, lastKey) // the validators need proof that the store was empty
		}
		if err != nil {
			return err
		}
		clients = append(clients, c)
	}
	traffic, stop := context.WithCancel(ctx)
	var writing, watching sync.WaitGroup
	for _, c := range clients {
		watching.Go(func() { watch(ctx, c) })
		writing.Go(func() {
			for traffic.Err() == nil {
				change(ctx, c, fmt.Sprint(ids.NewRequestID()))
				time.Sleep(rand.N(20 * time.Millisecond))
			}
		})
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	stop()
	writing.Wait()
	if _, err := clients[0].Put(ctx, lastKey, "last"); err != nil {
		return err
	}
	watching.Wait()
	persisted := watch(ctx, clients[0])
	var reports []report.ClientReport
	for _, c := range clients {
		reports = append(reports, c.Report())
	}
	result := validate.ValidateAndReturnVisualize(zap.NewExample(), validate.Config{ExpectRevisionUnique: true}, reports, persisted, 5*time.Minute)
	log.Printf("checked %d revisions", len(persisted))
	return errors.Join(ctx.Err(), result.Error())
}

// change reads a key, and then creates, updates or deletes it. The client records errors.
func change(ctx context.Context, c *client.RecordingClient, value string) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	key := fmt.Sprint(prefix, rand.IntN(keys))
	got, err := c.Get(ctx, key)
	if err != nil {
		return
	}
	op, revision := clientv3.OpPut(key, value), int64(0)
	if len(got.Kvs) > 0 {
		revision = got.Kvs[0].ModRevision
	}
	if rand.IntN(8) == 0 {
		op = clientv3.OpDelete(key)
		_, _ = c.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(got.Header.Revision))
	}
	_, _ = c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).Then(op).Else(clientv3.OpGet(key)).Commit()
}

// watch follows all changes through lastKey, and returns requests that have the same effects.
func watch(ctx context.Context, c *client.RecordingClient) (changes []model.EtcdRequest) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for next := int64(2); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for response := range c.Watch(ctx, prefix, next, true, true, true) {
			for _, e := range response.Events {
				key := string(e.Kv.Key)
				op := model.EtcdOperation{Type: model.PutOperation, Put: model.PutOptions{Key: key, Value: model.ToValueOrHash(string(e.Kv.Value))}}
				if e.Type == clientv3.EventTypeDelete {
					op = model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: key}}
				}
				changes = append(changes, model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: []model.EtcdOperation{op}}})
				next = e.Kv.ModRevision + 1
				if key == lastKey {
					return changes
				}
			}
		}
	}
	return changes
}
