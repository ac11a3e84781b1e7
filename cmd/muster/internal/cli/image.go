package cli

import (
	"os"
	"os/exec"
)

func inImage() bool { return os.Getenv("MUSTER_IMAGE_ROOT") != "" }

// CommandLine splits the arguments of the process into the program's name and the rest. As the entry point of
// the container image, the binary also accepts a command that begins with that name, such as "consul agent".
func CommandLine(args []string) (program string, rest []string) {
	if inImage() && len(args) > 1 {
		switch args[1] {
		case "consul", "/bin/consul", "muster", "/bin/muster", "/muster":
			args = args[1:]
		}
	}
	return args[0], args[1:]
}

// isProgramInImage reports whether this process runs in the container image, and a program there has this name or path.
func isProgramInImage(name string) bool {
	if !inImage() {
		return false
	}
	_, err := exec.LookPath(name)
	return err == nil
}
