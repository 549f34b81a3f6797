package report

import (
	"fmt"
	"os"
	"strings"
)

// ReplaceTable puts a table between its marks in a file. The first mark has the command that
// measures it, the second its name.
func ReplaceTable(file, command, name, table string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	begin, end := "<!-- table: "+command+" -->\n", "<!-- end of "+name+" -->\n"
	before, rest, _ := strings.Cut(string(text), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		return fmt.Errorf("%s lacks the lines %q and %q", file, begin, end)
	}
	return os.WriteFile(file, []byte(before+begin+"\n"+table+"\n"+end+after), 0o644)
}
