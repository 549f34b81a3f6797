package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestNavigation(t *testing.T) {
	pages := map[string]string{
		index: "# Manual\n\nSee [b](b.md).\n\n## Start\n\n| [a](start/a.md), [part](b.md#part), [policy](../SECURITY.md) |\n\n" +
			"## Recover\n\n| [c](c.md) |\n| [b](b.md), [a again](start/a.md) |\n",
		"start/a.md": "# Page A\n\nText.\n", "b.md": "# Page B\n", "c.md": "# Page C\n",
	}
	got, err := navigation(pages)
	testaid.Must(t, err)
	if got != "[Manual](README.md)\n\n# Start\n\n- [Page A](start/a.md)\n\n# Recover\n\n- [Page C](c.md)\n- [Page B](b.md)\n" {
		t.Errorf("the navigation is:\n%s", got)
	}
	pages["new.md"] = "# New\n"
	if _, err := navigation(pages); err == nil || !strings.Contains(err.Error(), "add new.md") {
		t.Errorf("a page that the index lacks: %v", err)
	}
}

func TestAdaptLinks(t *testing.T) {
	root := fstest.MapFS{"bench/README.md": {}}
	for link, want := range map[string]string{
		"../tls.md#renew":               "../tls.md#renew",
		"../README.md#start":            "../index.md#start",
		"../../bench/README.md#latency": "https://github.com/a/b/blob/main/bench/README.md#latency",
		"https://example.com/README.md": "https://example.com/README.md",
	} {
		got, err := adaptLinks("start/a.md", "[text]("+link+")", root, "https://github.com/a/b")
		if err != nil || got != "[text]("+want+")" {
			t.Errorf("%s becomes %s (%v)", link, got, err)
		}
	}
	if _, err := adaptLinks("a.md", "[text](../GONE.md)", root, ""); err == nil {
		t.Error("a link to a file that the repository lacks is accepted")
	}
}

func TestCheckLinks(t *testing.T) {
	for element, want := range map[string]string{
		`<a href="../b.html#there">`:     "<nil>",
		`<a href="#here">`:               "<nil>",
		`<a href="https://example.com">`: "<nil>",
		`<a href="b.html">`:              "no such file",
		`<a href="../start">`:            "no such file",
		`<img src="gone.png">`:           "no such file",
		`<a href="../b.html#here">`:      "no such anchor",
		`<a href="#there">`:              "no such anchor",
		`<a href="/a.html">`:             "under a prefix",
		`<a href="../../b.html">`:        "under a prefix",
	} {
		err := checkLinks(fstest.MapFS{
			"start/a.html": {Data: []byte(`<h1 id="here"></h1>` + element)},
			"b.html":       {Data: []byte(`<h1 id="there"></h1>`)},
		})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", element, err, want)
		}
	}
}
