// Vcsim serves govmomi's simulator of an ESXi host on loopback, until its input ends. It prints
// the server's URL and the directory of its datastore. Of its two VMs, the first is powered off.
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/url"
	"os"

	"github.com/vmware/govmomi"
	"github.com/vmware/govmomi/find"
	"github.com/vmware/govmomi/simulator"
)

func main() {
	ctx, model := context.Background(), simulator.ESX()
	defer model.Remove()
	check(model.Create())
	model.Service.TLS = new(tls.Config)
	model.Service.Listen = &url.URL{Host: "127.0.0.1:0", User: url.UserPassword("root", os.Args[1])}
	server := model.Service.NewServer()
	defer server.Close()
	client, err := govmomi.NewClient(ctx, server.URL, true)
	check(err)
	vm, err := find.NewFinder(client.Client).VirtualMachine(ctx, "ha-host_VM0")
	check(err)
	task, err := vm.PowerOff(ctx)
	check(err)
	check(task.Wait(ctx))
	store := model.Map().Any("Datastore").(*simulator.Datastore)
	fmt.Println("https://"+server.URL.Host, store.Info.GetDatastoreInfo().Url)
	io.Copy(io.Discard, os.Stdin)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
