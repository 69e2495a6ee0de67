package page_test

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/image/tier"
)

// TestWords has times, spans and sizes said on Wednesday, 4 March 2026, at 15:06.
func TestWords(t *testing.T) {
	tier.In(t, "slow")
	addr, cert, _ := serve(t, newClinic())
	b := start(t, newClinic(), addr, cert)
	for _, x := range []struct{ say, want string }{
		{`span('2026-03-03T14:02', '2026-03-03T14:09', now)`, "Yesterday, 14:02 to 14:09"},
		{`span('2026-03-01T23:50', '2026-03-02T00:10', now)`, "Sunday, 23:50 to Monday, 00:10"},
		{`span('2026-03-03T23:50', '2026-03-04T00:10', now)`, "Yesterday, 23:50 to today, 00:10"},
		{`span('2026-02-25T08:00:01', '2026-02-25T08:00:59', now)`, "25 February, 08:00"},
		{`span('2025-03-04T08:00', '2026-03-04T08:10', now)`, "4 March 2025, 08:00 to today, 08:10"},
		{`span(undefined, '2026-03-04T14:20', now)`, "Until today, 14:20"},
		{`span('2026-03-04T14:20', undefined, now)`, "Since today, 14:20"},
		{`span('2026-03-05T01:00', undefined, now)`, "Since 5 March, 01:00"}, // a clock that is ahead
		{`lasting(59)`, "less than a minute"},
		{`lasting(60)`, "1 minute"},
		{`lasting(2 * 3600)`, "2 hours"},
		{`lasting(50 * 3600)`, "2 days"},
		{`bytes(8 * 2 ** 30)`, "8 GiB"},
		{`bytes(1.5 * 2 ** 40)`, "1.5 TiB"},
		{`bytes(0)`, "0 bytes"},
		{`list(['a', 'b', 'c'])`, "a, b and c"},
	} {
		got, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](`import('/words.js').then(({ span, lasting, bytes, list }) => {
			const now = new Date('2026-03-04T15:06');
			return `+x.say+`;
		})`, chromedp.EvalAwaitPromise))
		if err != nil || got != x.want {
			t.Errorf("%s: %q, %v, want %q", x.say, got, err, x.want)
		}
	}
	b.clean()
}
