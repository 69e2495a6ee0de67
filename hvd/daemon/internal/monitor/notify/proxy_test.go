package notify

import (
	"testing"

	"github.com/duet-ft/duet/hvd/proxy/proxytest"
)

func TestAlertsUseProxy(t *testing.T) {
	proxytest.Expect(t, func(host string) error {
		return request(t.Context(), "", "GET", "https://"+host, call{})
	})
}
