package startup

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/keelson-io/keelson/internal/base/system"
)

func TestCurrent(t *testing.T) {
	now := time.Now()
	earlier := now.Add(-10 * time.Second)
	for name, tt := range map[string]struct {
		note    State
		running bool
		want    string
	}{
		"serves":               {State{}, true, ""},
		"waits":                {State{Waiting: "wait", Began: now}, true, "wait"},
		"killed while waiting": {State{Waiting: "wait", Began: now, Failure: "exit", Failed: now}, false, ""},
		"has exited":           {State{Failure: "exit", Failed: earlier}, false, "exit"},
		"has exited long ago":  {State{Failure: "exit", Failed: now.Add(-time.Hour)}, false, ""},
		"the clock went back":  {State{Failure: "exit", Failed: now.Add(time.Hour)}, false, ""},
		"has just restarted":   {State{Waiting: "wait", Began: now, Failure: "exit", Failed: earlier}, true, "exit"},
		"has got further":      {State{Waiting: "wait", Began: earlier, Failure: "exit", Failed: earlier}, true, "wait"},
	} {
		if got := tt.note.current(tt.running, now); got.Waiting+got.Failure != tt.want {
			t.Errorf("%s: got %+v, want %q", name, got, tt.want)
		}
	}
}

// Nothing here listens or connects.
func TestSpellingsOfAnAddress(t *testing.T) {
	port := fmt.Sprint(":", 1+os.Getpid()%1000)
	for _, tt := range []struct {
		server, client string
		same           bool
	}{
		{"http://localhost", "127.0.0.1", true},
		{"https://0.0.0.0", "https://localhost", true},
		{"https://0.0.0.0", "https://203.0.113.77", false},
		{"http://127.0.0.2", "http://127.0.0.1", false},
	} {
		_, note := Begin(t.Context(), system.Host{}, []string{tt.server + port})
		if got := Read(system.Host{}, tt.client+port); (got.Waiting != "") != tt.same {
			t.Errorf("%+v: got %+v", tt, got)
		}
		note.End(nil)
	}
}

func TestSecondServerLeavesNoteAlone(t *testing.T) {
	urls := []string{"unix://" + t.TempDir() + "/s"}
	ctx, first := Begin(t.Context(), system.Host{}, urls)
	defer first.End(nil)
	first.Started()
	Wait(ctx, "too late")
	_, second := Begin(t.Context(), system.Host{}, urls)
	second.End(errors.New("the address is in use"))
	if got := Read(system.Host{}, urls[0]); got != (State{}) {
		t.Errorf("got %+v", got)
	}
}

func TestOtherUsersFileIsIgnored(t *testing.T) {
	if f, _ := open(t.TempDir()+"/note", os.O_RDWR|os.O_CREATE, os.Geteuid()+1); f != nil {
		t.Error("it was opened", f.Close())
	}
}
