// Command wintest does for .ci/wine what "sc control NAME paramchange" does on Windows. Wine's sc
// lacks that command.
package main

import (
	"log"
	"os"

	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"
)

func main() {
	manager, err := mgr.Connect()
	if err != nil {
		log.Fatal(err)
	}
	service, err := manager.OpenService(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if _, err := service.Control(svc.ParamChange); err != nil {
		log.Fatal(err)
	}
}
