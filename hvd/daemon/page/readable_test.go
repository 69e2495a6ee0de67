package page_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/status"
	"github.com/duet-ft/duet/image/tier"
)

// unreadable lists what somebody can't read or use, in the words of the Web Content Accessibility Guidelines 2.2: text with too
// little contrast (1.4.3), controls without a name (4.1.2) or too small for a finger outside of sentences (2.5.8), and what is wider than the window
// (1.4.10).
const unreadable = `(() => {
	const bad = [];
	const luminance = (c) => {
		const [r, g, b] = c.map((v) => (v /= 255) <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4);
		return 0.2126 * r + 0.7152 * g + 0.0722 * b;
	};
	const colour = (text) => text.match(/[\d.]+/g).map(Number);
	const ground = (e) => {
		for (; e; e = e.parentElement) {
			const c = colour(getComputedStyle(e).backgroundColor);
			if (c.length === 3 || c[3] === 1) return c.slice(0, 3);
		}
		return [255, 255, 255];
	};
	const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	while (texts.nextNode()) {
		const e = texts.currentNode.parentElement;
		if (texts.currentNode.data.trim() === '' || !e.checkVisibility() || e.closest('noscript, option')) continue;
		const style = getComputedStyle(e);
		const [a, b] = [luminance(colour(style.color).slice(0, 3)), luminance(ground(e))].sort((x, y) => y - x);
		const size = parseFloat(style.fontSize), large = size >= 24 || size >= 18.66 && style.fontWeight >= 700;
		const ratio = (a + 0.05) / (b + 0.05);
		if (ratio < (large ? 3 : 4.5)) bad.push('contrast ' + ratio.toFixed(2) + ': ' + texts.currentNode.data.trim());
	}
	for (const e of document.querySelectorAll('button, a, input, select, textarea, summary')) {
		if (!e.checkVisibility()) continue;
		const name = e.innerText?.trim() || e.getAttribute('aria-label') || e.labels?.[0]?.innerText;
		const box = e.getBoundingClientRect();
		if (!name) bad.push('without a name: ' + e.outerHTML);
		if ((box.height < 22 || box.width < 22) && !e.matches('p:not(.buttons) > a')) bad.push('too small: ' + name);
	}
	const root = document.scrollingElement;
	if (root.scrollWidth > innerWidth) bad.push('wider than the window: ' + root.scrollWidth);
	return bad;
})()`

// readable fails the test for what is unreadable, in light and dark, wide and narrow.
func (b *browser) readable(state string) {
	b.t.Helper()
	for _, width := range []int64{320, 1280} {
		for _, scheme := range []string{"dark", "light"} {
			b.lookAt(width, 800, scheme)
			bad, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]string](unreadable))
			if err != nil {
				b.t.Fatal(err)
			}
			for _, line := range bad {
				b.t.Errorf("%s, %s, %d wide: %s", state, scheme, width, line)
			}
		}
	}
}

// TestReadable looks at each view in a good and a bad state. None loads anything from elsewhere.
func TestReadable(t *testing.T) {
	tier.In(t, "slow")
	c := newClinic()
	_, b := withAll(t, c)
	b.readable("login")
	b.logIn()
	look := func(state string) {
		for _, v := range views {
			b.open(v.address)
			b.see(v.selector, v.text)
			b.picture(state + strings.ReplaceAll(v.address[1:], "/", "-"))
			b.run("unfold all", chromedp.Evaluate[chromedp.Void](`document.querySelectorAll('details').forEach((d) => { d.open = true; })`))
			b.readable(state + " " + v.address)
			b.run("fold all", chromedp.Evaluate[chromedp.Void](`document.querySelectorAll('details').forEach((d) => { d.open = false; })`))
			b.holds(v.address+" loads only from its host", `performance.getEntriesByType('resource').every((e) => e.name.startsWith(location.origin + '/'))`)
			b.run("make room", chromedp.Evaluate[chromedp.Void](`performance.clearResourceTimings()`))
		}
	}
	look("good")
	c.change(func(f *status.Facts) {
		loseBert(f)
		f.VMs[1] = api.VM{Name: "x-ray", Role: "failed", Error: fmt.Sprintf("no kernel was found on disk root %0200d", 1)}
	})
	b.see(`#now[data-state="failed"]`, "x-ray")
	look("bad")
	b.open("#/vms/training")
	b.press("#views", "Delete VM")
	b.readable("a question")
	b.clean()
}
