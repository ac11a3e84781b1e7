package remoteexec

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/muster-sd/muster/internal/sys/private"
	"github.com/muster-sd/muster/internal/sys/subprocess"
)

// program returns the command line that runs the job. The caller must call clean after the command
// has exited, to remove any temporary script file.
func (j *Job) program() (args []string, clean func(), err error) {
	clean = func() {}
	switch {
	case len(j.Script) > 0:
		file, err := writeScript(j.Script)
		if err != nil {
			return nil, nil, fmt.Errorf("cannot write the script to a file: %w", err)
		}
		return scriptCommand(j.Script, file), func() { _ = os.Remove(file) }, nil
	case len(j.Args) > 0:
		return j.Args, clean, nil
	case j.Command != "":
		return subprocess.Shell(j.Command), clean, nil
	}
	return nil, nil, errors.New("the job has no command or script")
}

// writeScript writes a script to a temporary file that only the agent's user can read.
func writeScript(script []byte) (path string, err error) {
	file, err := private.CreateTemp("", "muster-exec-*"+subprocess.ScriptExtension)
	if err != nil {
		return "", err
	}
	_, err = file.Write(script)
	if err = errors.Join(err, file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}

// scriptCommand returns the command line that passes a script's file to the program of its #! line,
// or else to the shell. The script is not executed directly: its directory may be mounted noexec,
// and a newly written file fails with ETXTBSY while another goroutine forks.
func scriptCommand(script []byte, file string) []string {
	first, _, _ := strings.Cut(string(script[:min(len(script), maxInterpreter)]), "\n")
	line, ok := strings.CutPrefix(first, "#!")
	line = strings.TrimSpace(line)
	if !ok || line == "" {
		return subprocess.ShellScript(file)
	}
	if at := strings.IndexAny(line, " \t"); at > 0 {
		return []string{line[:at], strings.TrimSpace(line[at:]), file}
	}
	return []string{line, file}
}
