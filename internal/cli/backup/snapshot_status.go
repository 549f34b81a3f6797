package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/keelson-io/keelson/internal/backup/inventory"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cli/copying"
	"github.com/keelson-io/keelson/internal/snapshot/etcdfile"
	"github.com/keelson-io/keelson/internal/storage/objstore"
)

// fileStatus is the result of keelson snapshot status: the values that etcdutl prints,
// under its names, and more.
type fileStatus struct {
	Hash     uint32 `json:"hash"`
	Revision int64  `json:"revision"`
	TotalKey int64  `json:"totalKey"`
	Size     int64  `json:"totalSize"`
	Version  string `json:"version"`

	Compacted int64 `json:"compactRevision"`
	Versions  int64 `json:"versions"`
	Leases    int   `json:"leases"`
	Checksum  bool  `json:"checksum"` // the file has a correct one
}

func newStatus(environ []string) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:     "status FILE",
		Short:   "Summarize a snapshot, and check that it is complete",
		Long:    statusHelp,
		Example: statusExamples,
		Args:    oneFile,
		PreRunE: expandFile(environ),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if format == "" && cli.IsTerminal(cmd.OutOrStdout()) {
				format = "table"
			}
			write := statusFormats[cmp.Or(format, "simple")]
			ctx, stop := cli.Interruptible(cmd)
			defer stop()
			defer func() {
				if err != nil && ctx.Err() != nil { // the error would blame the backup or its storage
					err = errors.New("interrupted")
				}
			}()
			found, err := findBackups(ctx, cmd, args[0])
			if n := len(found.Timelines); n > 0 {
				noteOrigin(cmd, found.Of(found.Timelines[n-1].Series))
			}
			if found.Log != nil {
				return printTimelines(ctx, cmd, found.Log, format)
			}
			if err != nil {
				return err
			}
			s, err := readStatus(ctx, cmd, args[0], found)
			if err != nil {
				return err
			}
			return write(cmd.OutOrStdout(), s)
		},
	}
	cli.AddOutput(cmd, &format, "simple", "fields", "table")
	cli.AddWriteOut(cmd)
	cmd.Flags().String(cli.IdentityFlag, "", "`file` with the age private key of an encrypted snapshot")
	return cmd
}

// readStatus reads file, or the newest of the snapshots in it.
func readStatus(ctx context.Context, cmd *cobra.Command, file string, found catalog) (s *fileStatus, err error) {
	if len(found.Files) > 0 {
		if file, err = found.newestSnapshot(ctx, time.Time{}); err != nil {
			return nil, err
		}
		cli.Notef(cmd, "the newest snapshot is %s", file)
	}
	name, _ := inventory.ParseFile(file)
	noteOrigin(cmd, found.Of(name.ID))
	var src *etcdfile.Reader
	if objstore.IsS3(file) {
		src, err = new(cli.AccessFlags).OpenS3(ctx, cmd, cli.Location{Kind: cli.KindS3, Address: file})
	} else {
		src, err = cli.VerifyPath(ctx, cmd, file)
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, src.Close()) }()
	count, err := copying.Copy(ctx, cmd, src, nil, "reading")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	info, err := src.Info()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	state := src.State()
	return &fileStatus{
		Hash: info.Hash, Revision: state.Revision, TotalKey: count.Keys, Size: info.Size, Version: info.Version,
		Compacted: state.Compacted, Versions: count.Versions, Leases: len(state.Leases), Checksum: src.HasChecksum(),
	}, nil
}

// row returns the values as text, with their titles. Those of etcdutl come first, in its
// order.
func (s *fileStatus) row() (titles, texts []string) {
	return []string{"hash", "revision", "total keys", "total size", "version", "compact revision", "versions", "leases", "checksum"},
		[]string{
			fmt.Sprintf("%x", s.Hash), fmt.Sprint(s.Revision), fmt.Sprint(s.TotalKey), humanize.Bytes(uint64(s.Size)), s.Version,
			fmt.Sprint(s.Compacted), fmt.Sprint(s.Versions), fmt.Sprint(s.Leases), fmt.Sprint(s.Checksum),
		}
}

var statusFormats = map[string]func(io.Writer, *fileStatus) error{
	"simple": func(w io.Writer, s *fileStatus) error {
		_, texts := s.row()
		_, err := fmt.Fprintln(w, strings.Join(texts, ", "))
		return err
	},
	"fields": func(w io.Writer, s *fileStatus) error {
		_, err := fmt.Fprintf(w, "\"Hash\" : %d\n\"Revision\" : %d\n\"Keys\" : %d\n\"Size\" : %d\n\"Version\" : %s\n"+
			"\"CompactRevision\" : %d\n\"Versions\" : %d\n\"Leases\" : %d\n\"Checksum\" : %t\n",
			s.Hash, s.Revision, s.TotalKey, s.Size, s.Version, s.Compacted, s.Versions, s.Leases, s.Checksum)
		return err
	},
	"json": func(w io.Writer, s *fileStatus) error { return json.NewEncoder(w).Encode(s) },
	"table": func(w io.Writer, s *fileStatus) error {
		titles, texts := s.row()
		var rules []string
		for i := range titles {
			width := max(len(titles[i]), len(texts[i]))
			titles[i], texts[i] = fmt.Sprintf(" %*s ", width, strings.ToUpper(titles[i])), fmt.Sprintf(" %*s ", width, texts[i])
			rules = append(rules, strings.Repeat("─", width+2))
		}
		_, err := fmt.Fprintf(w, "┌%s┐\n│%s│\n├%s┤\n│%s│\n└%s┘\n",
			strings.Join(rules, "┬"), strings.Join(titles, "│"), strings.Join(rules, "┼"), strings.Join(texts, "│"), strings.Join(rules, "┴"))
		return err
	},
}
