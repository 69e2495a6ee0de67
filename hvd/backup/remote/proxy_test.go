package remote

import (
	"net/url"
	"testing"
	"time"

	"github.com/duet-ft/duet/hvd/proxy/proxytest"
)

func TestS3UsesProxy(t *testing.T) {
	proxytest.Expect(t, func(host string) error {
		c := Config{AccessKey: "a", SecretKey: "s", Region: "r", PlainHTTP: true}
		_, err := openS3(t.Context(), &url.URL{Host: host, Path: "/bucket"}, c, time.Minute, 0)
		return err
	})
}
