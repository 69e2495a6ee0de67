package vmsock

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/duet-ft/duet/hvd/vmproc/upkeep"
)

// maxPlace bounds a line of the queue's stream, in bytes.
const maxPlace = 256

// Places calls tell with each of the process's places in the queue of state transfers, until the
// process or ctx ends. After the first call of Places, the process's transfers wait for Admit.
func (c *Client) Places(ctx context.Context, tell func(upkeep.Place)) {
	a, err := c.Stream(ctx, "/queue")
	if err != nil {
		return
	}
	defer a.Body.Close()
	lines := bufio.NewScanner(a.Body)
	lines.Buffer(nil, maxPlace)
	for a.StatusCode == http.StatusOK && lines.Scan() {
		var p upkeep.Place
		if json.Unmarshal(lines.Bytes(), &p) != nil {
			return
		}
		tell(p)
	}
}

// Admit lets the process begin the state transfer that waits with this ticket.
func (c *Client) Admit(ctx context.Context, ticket uint64) error {
	_, err := c.Do(ctx, http.MethodPost, fmt.Sprint("/admit/", ticket))
	return err
}
