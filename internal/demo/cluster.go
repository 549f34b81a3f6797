package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

// cluster stores objects roughly as kube-apiserver does. It validates nothing, and has no controllers.
type cluster struct {
	store  *clientv3.Client
	audit  io.Writer    // receives one line for each write
	behind atomic.Int64 // the duration by which its clock is set back
}

func (c *cluster) now() time.Time { return time.Now().Add(-time.Duration(c.behind.Load())) }

func (c *cluster) setClock(t time.Time) { c.behind.Store(int64(time.Since(t))) }

// client is the sender of a request.
type client struct{ user, program string }

// log adds a request that has just succeeded to the audit log.
func (c *cluster) log(by client, verb string, o map[string]any) error {
	r, _ := object.FindResource(nested.String(o, "kind"))
	meta, now := nested.Map(o, "metadata"), c.now()
	ref := map[string]any{"apiGroup": r.Group, "resource": r.Name, "namespace": meta["namespace"], "name": meta["name"]}
	return json.NewEncoder(c.audit).Encode(map[string]any{
		"auditID": rand.Text(), "stage": "ResponseComplete", "verb": verb, "userAgent": by.program,
		"user": map[string]any{"username": by.user}, "objectRef": ref, "responseStatus": map[string]any{"code": http.StatusOK},
		"requestReceivedTimestamp": now.Add(-time.Second), "stageTimestamp": now,
	})
}

// keyOf takes any name of a built-in kind.
func keyOf(kind, namespace, name string) string {
	r, _ := object.FindResource(kind)
	return path.Join("/registry", r.Prefix, namespace, name)
}

// get returns nil if there is no such object.
func (c *cluster) get(ctx context.Context, key string) (o map[string]any, _ error) {
	got, err := c.store.Get(ctx, key)
	if err != nil || len(got.Kvs) == 0 {
		return nil, err
	}
	if err := json.Unmarshal(got.Kvs[0].Value, &o); err != nil {
		return nil, err
	}
	nested.Map(o, "metadata")["resourceVersion"] = fmt.Sprint(got.Kvs[0].ModRevision)
	return o, nil
}

// put completes an object's metadata, and stores it.
func (c *cluster) put(ctx context.Context, by client, o map[string]any) error {
	meta, now := nested.Map(o, "metadata"), c.now().UTC().Format(time.RFC3339)
	key := keyOf(nested.String(o, "kind"), nested.String(meta, "namespace"), nested.String(meta, "name"))
	old, err := c.get(ctx, key)
	if err != nil {
		return err
	}
	meta["uid"], meta["creationTimestamp"] = rand.Text(), now
	if was := nested.Map(old, "metadata"); was != nil {
		meta["uid"], meta["creationTimestamp"] = was["uid"], was["creationTimestamp"]
		if meta["managedFields"] == nil {
			meta["managedFields"] = was["managedFields"]
		}
	}
	delete(meta, "resourceVersion")
	if fields := changedFields(old, o); len(fields) > 0 {
		entries := slices.DeleteFunc(nested.List(meta, "managedFields"), func(entry any) bool {
			return nested.String(entry, "manager") == by.program && nested.String(entry, "operation") == "Update"
		})
		meta["managedFields"] = append(entries, map[string]any{
			"manager": by.program, "operation": "Update", "apiVersion": o["apiVersion"], "time": now,
			"fieldsType": "FieldsV1", "fieldsV1": fields,
		})
	}
	value, err := json.Marshal(o)
	if err != nil {
		return err
	}
	stored, err := c.store.Put(ctx, key, string(value))
	if err != nil {
		return err
	}
	meta["resourceVersion"] = fmt.Sprint(stored.Header.Revision)
	if old == nil {
		return c.log(by, "create", o)
	}
	return c.log(by, "update", o)
}

// delete returns the deleted object, or nil if there is none.
func (c *cluster) delete(ctx context.Context, by client, key string) (map[string]any, error) {
	o, err := c.get(ctx, key)
	if o == nil {
		return nil, err
	}
	if _, err := c.store.Delete(ctx, key); err != nil {
		return nil, err
	}
	return o, c.log(by, "delete", o)
}

// changedFields returns a set in the form of managedFields, without the metadata.
func changedFields(old, o map[string]any) map[string]any {
	set := make(map[string]any)
	for name, value := range o {
		if name != "metadata" && !reflect.DeepEqual(old[name], value) {
			set["f:"+name] = changedFields(nested.Map(old, name), nested.Map(o, name))
		}
	}
	return set
}
