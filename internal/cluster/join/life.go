package join

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/keelson-io/keelson/internal/backup/continuous"
	"github.com/keelson-io/keelson/internal/base/jobs"
	"github.com/keelson-io/keelson/internal/base/printable"
	"github.com/keelson-io/keelson/internal/base/waiting"
	"github.com/keelson-io/keelson/internal/cluster/witness"
	"github.com/keelson-io/keelson/internal/cluster/witnessbucket"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

const (
	// storageTimeout is how long a recovery waits for storage that fails or is silent. It may be lost with the machines.
	storageTimeout = 15 * time.Second

	// lifeMemory is how long the operator may take to confirm a plan before checkLife is repeated.
	lifeMemory = time.Minute
)

// informant is storage that a living cluster uses, and that this machine may reach although it reaches no node.
type informant struct {
	what, location string
	ask            func(context.Context, objstore.Store) (server string, err error)
}

// checkLife refuses a recovery if the witness or a continuous backup shows a running cluster. If one cannot tell, the plan says so.
func (p *Plan) checkLife(ctx context.Context) error {
	var all []informant
	if at := p.Setting("witness"); at != "" && at != witness.None {
		all = append(all, informant{"the witness", at, witnessbucket.Ask})
	}
	own := p.Setting("continuous-backup")
	if own != "" {
		all = append(all, informant{"the continuous backup", own, p.askBackup})
	}
	if named := strings.TrimPrefix(p.Backup, "file://"); p.Job == JobRestore && named != "" && named != own {
		all = append(all, informant{"the backup", named, func(ctx context.Context, store objstore.Store) (string, error) {
			server, _ := p.askBackup(ctx, store) // the restore has just read it, and it may be a single file
			return server, nil
		}})
	}
	defer waiting.For(ctx, "a sign of life from the cluster, through its witness or backup").End()
	asking, cancel := context.WithCancel(ctx)
	defer cancel()
	servers, errs := make([]string, len(all)), make([]error, len(all))
	var running sync.WaitGroup
	for i, in := range all {
		running.Go(func() {
			if servers[i], errs[i] = p.askPatiently(asking, in); servers[i] != "" {
				cancel()
			}
		})
	}
	running.Wait()
	for i, in := range all {
		if servers[i] != "" {
			return errAlive(fmt.Sprintf("%s has just written to %s at %s", printable.Line(servers[i]), in.what, in.location))
		}
		if errs[i] != nil {
			p.Notes = append(p.Notes, fmt.Sprintf("WARNING: %s cannot show whether the cluster is alive: %s. "+
				"This machine may be the one that is cut off. Continue only if you know that the other nodes are gone.",
				in.what, printable.Line(errs[i].Error())))
		}
	}
	p.asked = time.Now()
	return ctx.Err()
}

// askPatiently asks once the storage answers.
func (p *Plan) askPatiently(ctx context.Context, in informant) (server string, _ error) {
	store, err := p.OpenStore(ctx, in.location)
	if err != nil {
		return "", err
	}
	for began := time.Now(); ; {
		server, err = askOnce(ctx, store, in)
		if err == nil || time.Since(began) >= storageTimeout || !jobs.Sleep(ctx, time.Second) {
			return server, err
		}
	}
}

// askOnce gives up on storage that hangs, as a share does without its server.
func askOnce(ctx context.Context, store objstore.Store, in informant) (string, error) {
	trying, cancel := context.WithTimeout(ctx, storageTimeout)
	defer cancel()
	_, err := objstore.Await(trying, func() ([]byte, error) { return store.Get(trying, objstore.ProbeName) })
	if trying.Err() != nil {
		return "", fmt.Errorf("%s does not answer: %w", in.location, err)
	}
	ctx, cancel = context.WithTimeout(ctx, continuous.Patience(store)+storageTimeout)
	defer cancel()
	return objstore.Await(ctx, func() (string, error) { return in.ask(ctx, store) })
}

func (p *Plan) askBackup(ctx context.Context, store objstore.Store) (server string, _ error) {
	writer, running, err := continuous.AskWriter(ctx, store)
	isOwn := running && writer.RanIn(p.Host, p.DataDir) && p.Job == JobResume // a single server on this machine
	if !running || isOwn && p.Systemctl(ctx, "is-active keelson") == nil {
		return "", err
	}
	return strings.TrimSpace("the server " + writer.Server), nil
}
