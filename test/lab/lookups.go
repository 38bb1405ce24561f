// As lookups.c, with the resolver of Go.
package main

import (
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	end := make(chan os.Signal, 1)
	signal.Notify(end, syscall.SIGTERM)
	var answered, failed, longest int64
	for len(end) == 0 {
		start := time.Now()
		if _, err := net.LookupHost(os.Args[1]); err != nil {
			failed++
		} else if answered++; answered%10 == 1 {
			fmt.Println("resolves")
		}
		longest = max(longest, time.Since(start).Milliseconds())
		time.Sleep(5 * time.Millisecond)
	}
	fmt.Printf("{\"answered\": %d, \"failed\": %d, \"longestMs\": %d}\n", answered, failed, longest)
}
