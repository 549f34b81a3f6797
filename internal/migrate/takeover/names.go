package takeover

import "os"

// MovedTo returns keelson's data directory if path is the notice that has replaced kine's file.
func MovedTo(path string) (dir string, ok bool) {
	start, _ := readStart(path) // a file that cannot be read is not known to be the notice
	return followLinks(path) + dirSuffix, start == notice
}

// Owns reports whether dir is keelson's data directory at e.
func Owns(e Endpoint, dir string) bool {
	f, ok := e.(*file)
	if !ok {
		return false
	}
	own, ownErr := os.Stat(f.dir())
	other, otherErr := os.Stat(dir)
	return ownErr == nil && otherErr == nil && os.SameFile(own, other)
}
