// Command wintest controls the service muster for .ci/wine, because Wine's sc lacks these commands.
//
//	wintest status        prints whether the service has stopped, and its exit code
//	wintest paramchange   sends the control paramchange
package main

import (
	"fmt"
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
	service, err := manager.OpenService("muster")
	if err != nil {
		log.Fatal(err)
	}
	if os.Args[1] == "paramchange" {
		_, err = service.Control(svc.ParamChange)
	} else {
		var status svc.Status
		status, err = service.Query()
		fmt.Printf("stopped: %t, exit code: %d\n", status.State == svc.Stopped, status.ServiceSpecificExitCode)
	}
	if err != nil {
		log.Fatal(err)
	}
}
