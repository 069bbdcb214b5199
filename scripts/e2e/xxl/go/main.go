// An executor on a free port of loopback. Arguments: the admin's URL, the access token and the appname.
package main

import (
	"context"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	xxl "github.com/xxl-job/xxl-job-executor-go"
)

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	executor := xxl.NewExecutor(
		xxl.ServerAddr(os.Args[1]),
		xxl.AccessToken(os.Args[2]),
		xxl.RegistryKey(os.Args[3]),
		xxl.ExecutorIp("127.0.0.1"),
		xxl.ExecutorPort(strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)),
	)
	executor.Init()
	executor.RegTask("echo", func(_ context.Context, request *xxl.RunReq) string {
		time.Sleep(10 * time.Millisecond)
		return "did " + request.ExecutorParams
	})
	executor.RegTask("hold", func(ctx context.Context, _ *xxl.RunReq) string {
		<-ctx.Done()
		panic(ctx.Err())
	})
	// The library's own server would listen on all interfaces.
	http.HandleFunc("/run", executor.RunTask)
	http.HandleFunc("/kill", executor.KillTask)
	http.HandleFunc("/log", executor.TaskLog)
	http.HandleFunc("/beat", executor.Beat)
	http.HandleFunc("/idleBeat", executor.IdleBeat)
	log.Fatal(http.Serve(listener, nil))
}
