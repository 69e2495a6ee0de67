package server

import (
	"testing"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/proxy/proxytest"
)

func TestImportsUseProxy(t *testing.T) {
	proxytest.Expect(t, func(host string) error {
		_, _, _, err := openWeb(t.Context(), nil, "https://"+host+"/vm.ova")
		return err
	})
	proxytest.Expect(t, func(host string) error {
		_, err := openESXi(t.Context(), api.ESXiSource{URL: "https://" + host + "/folder/db/db.vmx?dsName=store"})
		return err
	})
}
