package main

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"

	"github.com/keelson-io/keelson/internal/kube/nested"
	"github.com/keelson-io/keelson/internal/kube/object"
)

var errUnsupported = errors.New("the demo's stand-in for the API server supports only what undo and undelete need")

// api serves the part of the Kubernetes API that undo and undelete need for the story's objects.
func (c *cluster) api() http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, answer func(*http.Request) (map[string]any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			o, err := answer(r)
			switch {
			case err != nil:
				w.WriteHeader(http.StatusBadRequest)
				o = map[string]any{"apiVersion": "v1", "kind": "Status", "status": "Failure", "message": err.Error()}
			case o == nil:
				w.WriteHeader(http.StatusNotFound)
			}
			_ = json.NewEncoder(w).Encode(o) // the client has left
		})
	}
	handle("/", func(*http.Request) (map[string]any, error) { return nil, errUnsupported })
	handle("/api", discover)
	for _, base := range []string{"/api/v1", "/apis/{group}/v1"} {
		handle(base, discover)
		for _, collection := range []string{base + "/{kind}", base + "/namespaces/{namespace}/{kind}"} {
			handle("POST "+collection, c.write)
			handle("PUT "+collection+"/{name}", c.write)
			handle("PATCH "+collection+"/{name}", c.patch)
			handle("GET "+collection+"/{name}", c.read)
			handle("DELETE "+collection+"/{name}", c.remove)
		}
	}
	return mux
}

func discover(r *http.Request) (map[string]any, error) {
	var all []any
	for _, kind := range object.Resources() {
		if kind.Group == r.PathValue("group") {
			all = append(all, map[string]any{"name": kind.Name, "kind": kind.Kind, "namespaced": kind.Namespaced})
		}
	}
	return map[string]any{"resources": all}, nil
}

func requestedKey(r *http.Request) string {
	return keyOf(r.PathValue("kind"), r.PathValue("namespace"), r.PathValue("name"))
}

func (c *cluster) read(r *http.Request) (map[string]any, error) {
	return c.get(r.Context(), requestedKey(r))
}

func (c *cluster) write(r *http.Request) (o map[string]any, _ error) {
	if err := json.NewDecoder(r.Body).Decode(&o); err != nil || nested.Map(o, "metadata") == nil {
		return nil, errors.Join(errUnsupported, err)
	}
	return c.save(r, o)
}

// patch replaces fields of the metadata.
func (c *cluster) patch(r *http.Request) (map[string]any, error) {
	var change struct{ Metadata map[string]any }
	body := json.NewDecoder(r.Body)
	body.DisallowUnknownFields()
	if err := body.Decode(&change); err != nil {
		return nil, errors.Join(errUnsupported, err)
	}
	o, err := c.read(r)
	if o == nil {
		return nil, err
	}
	maps.Copy(nested.Map(o, "metadata"), change.Metadata)
	return c.save(r, o)
}

func (c *cluster) save(r *http.Request, o map[string]any) (map[string]any, error) {
	if r.URL.Query().Has("dryRun") {
		return o, nil
	}
	return o, c.put(r.Context(), r.URL.Query().Get("fieldManager"), o)
}

func (c *cluster) remove(r *http.Request) (map[string]any, error) {
	o, err := c.read(r)
	if err == nil && !r.URL.Query().Has("dryRun") {
		_, err = c.store.Delete(r.Context(), requestedKey(r))
	}
	return o, err
}
