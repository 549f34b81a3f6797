package serve

import (
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-io/keelson/internal/base/smallfile"
	"github.com/keelson-io/keelson/internal/base/startup"
	"github.com/keelson-io/keelson/internal/cli"
	"github.com/keelson-io/keelson/internal/cluster/jointoken"
)

// NoteBadSettings tells keelson status that a server has rejected its settings. These may not even
// parse, so it searches their text for the client URLs.
func NoteBadSettings(ctx context.Context, args, environ []string, why error) {
	text := strings.Join(slices.Concat(args, environ), "\n")
	if path := findSetting(text, "config.file"); path != "" {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // a pipe would block
			file, _ := smallfile.Read(path, smallfile.MaxText)
			text += "\n" + string(file)
		}
	}
	_, note := startup.Begin(ctx, cli.HostOf(ctx), strings.Split(findSetting(text, "listen.client.urls"), ","))
	note.End(errors.New(jointoken.Mask(why.Error())))
}

// findSetting returns the first value of a flag, variable or YAML key whose name matches a pattern.
func findSetting(text, name string) string {
	found := regexp.MustCompile(`(?im)^(?:--?|KEELSON_|ETCD_)?` + name + `[=:\s][\s"'\[-]*([^\s"'\]]+)`).FindStringSubmatch(text)
	if found == nil {
		return ""
	}
	return found[1]
}
