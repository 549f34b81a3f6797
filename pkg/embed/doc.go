// Package embed runs keelson inside another Go program, as the command itself
// does: an etcd for whatever needs one, such as a kube-apiserver or a test.
//
// # A first program
//
// A new program is a module that requires keelson's, here from a checkout in the
// directory beside it:
//
//	go mod init example.com/greeter
//	go mod edit -require=github.com/keelson-io/keelson@v0.0.0
//	go mod edit -replace=github.com/keelson-io/keelson=../keelson
//
// Its main.go starts a server and uses it as any other etcd:
//
//	package main
//
//	import (
//		"context"
//		"fmt"
//		"log"
//
//		clientv3 "go.etcd.io/etcd/client/v3"
//
//		"github.com/keelson-io/keelson/pkg/embed"
//	)
//
//	func main() {
//		ctx := context.Background()
//		server, err := embed.Start(ctx, embed.Config{
//			DataDir:          "data",
//			ListenClientURLs: []string{"unix://data/keelson.sock"},
//		})
//		if err != nil {
//			log.Fatal(err)
//		}
//		defer server.Close()
//
//		client, err := clientv3.New(clientv3.Config{Endpoints: server.Endpoints()})
//		if err != nil {
//			log.Fatal(err)
//		}
//		defer client.Close()
//
//		if _, err := client.Put(ctx, "greeting", "hello"); err != nil {
//			log.Fatal(err)
//		}
//		resp, err := client.Get(ctx, "greeting")
//		if err != nil {
//			log.Fatal(err)
//		}
//		fmt.Printf("%s at revision %d\n", resp.Kvs[0].Value, resp.Kvs[0].ModRevision)
//	}
//
// These commands add the other modules and run it:
//
//	go mod tidy
//	go run .
//
// Beside the server's log it prints "hello at revision 2", and the next time 3,
// since the data stays in the directory data.
//
// # Other data, other addresses
//
// Everything else is a field of [Config], named like the command's flag. The same
// program keeps its data in PostgreSQL with
//
//	Datastore: "postgres://user@db.example.com/keelson",
//
// and is one node of a cluster of three, each on a machine of its own, with
//
//	Name: "a", // the others are b and c
//	Cluster: embed.ClusterConfig{
//		InitialCluster: "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380",
//	},
//
// Start does not wait for the other nodes. Before its first request the program
// waits for a leader:
//
//	<-server.Ready()
//
// Whoever reaches such a URL can write everything: outside of a network of their own,
// nodes need https and [ClusterConfig].PeerTLS.
//
// Programs on other machines need a URL that they reach, such as
// https://10.0.0.1:2379, in ListenClientURLs, and [TLS].
//
// # In place of kine
//
// A program that calls kine's endpoint.Listen sets [Config].Kine instead, and keeps its data. [Server.Endpoints] and
// [Server.LeaderElect] replace kine's ETCDConfig. If the endpoint is the URL of an etcd, start nothing and use it
// directly. To change the listeners, close the server and start it again. The program needs etcd's modules at 3.7 or later.
//
// Importing this package registers the SQL drivers sqlite, mysql and pgx, and gRPC's gzip. Running a node of a
// Raft cluster also lowers the segment size of etcd's WAL package to 16 MiB, unless the program has set one.
//
// # The end
//
// A server runs until its context ends, Close is called or its storage fails. A
// program that serves until it is interrupted starts it with
//
//	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//	defer stop()
//
// and ends with
//
//	if err := server.Wait(); err != nil {
//		log.Fatal(err)
//	}
//
// The server logs to logrus's standard logger, unless Config.Logger is another. If that logger
// blocks, the server queues its lines, and then drops the oldest.
//
// # Compatibility
//
// These names stay compatible between releases:
//
//   - [Start], [DefaultConfig] and [ErrConfig].
//   - [Server.Endpoints], [Server.Ready], [Server.LeaderElect], [Server.Wait], [Server.Done], [Server.Err] and [Server.Close].
//   - The fields of [Config], except [Internal].
//   - The fields of [TLS], [ClusterConfig], [BackupConfig], [TracingConfig], [KineConfig] and [KineDatabase].
//   - [ClusterStateNew] and [ClusterStateExisting].
//
// All other exported names, here and in keelson's other packages, may change in any release.
//
// # How it works
//
// The package puts the parts together and owns their order of start and stop:
//
//	listeners ─ mux ─┬─ gRPC ─┐                       ┌─ watch hub
//	                 └─ HTTP ─┴─ server ─ store ─ log ┤
//	                                        └─ apply ─┴─ lessor
//
// Stopping goes from the left to the right: first no new connections, then
// watches end, requests under way are answered, and only then the store
// commits what is queued and the log closes. What was acknowledged is on disk
// already; what was taken in is answered.
package embed
