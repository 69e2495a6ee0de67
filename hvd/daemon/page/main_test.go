package page_test

import (
	"testing"

	"github.com/duet-ft/duet/image/offline"
)

func TestMain(m *testing.M) {
	offline.Enter()
	m.Run()
}
