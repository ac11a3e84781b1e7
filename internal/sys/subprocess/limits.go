package subprocess

import "time"

// CommandWait is how long to read the output after a command has ended. Child
// processes can keep the output open. Their later output is lost.
const CommandWait = time.Second

// MaxOrphanGroups is the maximum number of process groups per script that are
// tracked after the script has ended. Processes of further groups remain zombies.
const MaxOrphanGroups = 64

// MaxScriptLine is how many bytes of a program are read to explain why it does
// not start. Linux reads the same number to find the interpreter.
const MaxScriptLine = 256

// Number of times to look whether the processes of a killed group have ended, and the delay between
// two looks. Processes normally end much sooner.
const (
	reapAttempts = 20
	reapPause    = 5 * time.Millisecond
)
