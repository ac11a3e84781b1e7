// Lookup prints the first address of each name in the arguments, or the error. With -srv, it prints all SRV targets.
package main

import (
	"flag"
	"fmt"
	"net"
)

func main() {
	srv := flag.Bool("srv", false, "look up SRV records")
	flag.Parse()
	for _, name := range flag.Args() {
		if *srv {
			_, records, err := net.LookupSRV("", "", name)
			for _, r := range records {
				fmt.Println(r.Target)
			}
			if err != nil {
				fmt.Println(err)
			}
		} else if addresses, err := net.LookupHost(name); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println(addresses[0])
		}
	}
}
