package web

import (
	"net/url"
	"slices"
	"strconv"
)

// Lengths of lists.
const (
	shortPage = 10 // on the overview, and beside a page's main list
	perPage   = 100
)

// listing is one page of a list. Every list that can grow is shown as a listing, and ends with the template "pager".
type listing[T any] struct {
	Rows     []T
	From, To int // the numbers of the first and last row, from 1
	Total    int // 0 if it is unknown

	First, Previous, Next, Last string // links; each is empty if there is no such page

	// Whole is set if rows may be missing. It links to the same list, read from the history.
	Whole   string
	Problem string // why the history could not be read
}

// mainList names the list for which a page exists. Links to other lists scroll to the element with their name.
const mainList = "page"

// pager cuts one list of a request into pages. The page number is the parameter with the list's name.
type pager struct {
	address *url.URL
	name    string
	size    int
}

// requested returns the page number, or 0 if the request has none.
func (p pager) requested() int {
	n, _ := strconv.Atoi(p.address.Query().Get(p.name))
	return max(n, 0)
}

// link returns the address of a page. The request's filters and other lists stay as they are.
func (p pager) link(page int) string {
	form := p.address.Query()
	form.Set(p.name, strconv.Itoa(page))
	link := "." + p.address.Path + "?" + form.Encode()
	if p.name != mainList {
		link += "#" + p.name
	}
	return link
}

// frame returns the requested page of a list with total rows, without the rows. A page beyond the end is the last one.
func frame[T any](p pager, total int) listing[T] {
	last := max((total+p.size-1)/p.size, 1)
	page := min(max(p.requested(), 1), last)
	l := listing[T]{From: (page-1)*p.size + 1, To: min(page*p.size, total), Total: total}
	if page > 1 {
		l.First, l.Previous = p.link(1), p.link(page-1)
	}
	if page < last {
		l.Next, l.Last = p.link(page+1), p.link(last)
	}
	return l
}

// pageOf returns the requested page of all.
func pageOf[T any](p pager, all []T) listing[T] {
	l := frame[T](p, len(all))
	l.Rows = all[l.From-1 : l.To]
	return l
}

// keptPages is how many pages pageOfScan can answer with one scan.
const keptPages = 10

// pageOfScan returns the requested page of the rows that scan yields, in reverse order. Its memory does not grow with
// their number: for a later page, it scans again.
func pageOfScan[T any](p pager, scan func(yield func(T)) error) (listing[T], error) {
	ring, total := make([]T, keptPages*p.size), 0
	err := scan(func(row T) {
		ring[total%len(ring)] = row
		total++
	})
	if err != nil {
		return listing[T]{}, err
	}
	l := frame[T](p, total)
	from, to := total-l.To, total-l.From // positions in the scan
	if l.To <= len(ring) {
		for i := from; i <= to; i++ {
			l.Rows = append(l.Rows, ring[i%len(ring)])
		}
	} else {
		i := 0
		err = scan(func(row T) {
			if from <= i && i <= to {
				l.Rows = append(l.Rows, row)
			}
			i++
		})
	}
	slices.Reverse(l.Rows)
	return l, err
}

func reversed[T any](all []T) []T {
	all = slices.Clone(all)
	slices.Reverse(all)
	return all
}
