package web

import (
	"html/template"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"
)

// TestTemplatesMatchStandardLibrary renders random views with html/template, and with the copy that keelson uses. It fails if a
// template calls a method, which only the original can do, or if the copy escapes differently.
func TestTemplatesMatchStandardLibrary(t *testing.T) {
	z := zoneOf(httptest.NewRequest(http.MethodGet, "/", nil))
	standard := template.Must(template.New("").Funcs(templateFuncs(z)).ParseFS(assets, "assets/*.html"))
	pages := map[string]any{
		"overview": overview{}, "objects": objects{}, "changes": changes{}, "timeline": timelineView{}, "object": objectView{},
		"versions": versions{}, "failure": failure{},
	}
	for page, data := range pages {
		random := rand.New(rand.NewPCG(1, 2))
		for range 100 {
			v := view{}
			fill(random, reflect.ValueOf(&v).Elem())
			filled := reflect.New(reflect.TypeOf(data)).Elem()
			fill(random, filled)
			v.Page, v.Data = page, filled.Interface()
			var got, want strings.Builder
			if err := standard.ExecuteTemplate(&want, "layout.html", v); err != nil {
				t.Fatalf("%s, with html/template: %v", page, err)
			}
			if err := z.templates.ExecuteTemplate(&got, "layout.html", v); err != nil {
				t.Fatalf("%s: %v", page, err)
			}
			if got.String() != want.String() {
				t.Fatalf("%s is\n%s\nbut html/template renders\n%s", page, &got, &want)
			}
		}
	}
}

// fill sets the exported parts of v. It leaves many of them empty, so that the templates take different branches.
func fill(random *rand.Rand, v reflect.Value) {
	required := v.Kind() == reflect.Pointer || v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]()
	if !required && random.IntN(3) == 0 {
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(random.IntN(4) > 0)
	case reflect.Int, reflect.Int64:
		v.SetInt(1 + random.Int64N(3))
	case reflect.String:
		texts := []string{"namespaces", `<b title='a'>"b" & c+d</b>`, "javascript:a?b=c#d e\n\x00é"}
		v.SetString(texts[random.IntN(len(texts))])
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(random, v.Elem())
	case reflect.Slice:
		n := 1 + random.IntN(3)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fill(random, v.Index(i))
		}
	case reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				fill(random, field)
			}
		}
		switch v := v.Addr().Interface().(type) {
		case *time.Time:
			*v = time.Now().Add(-(100*24 + 6) * time.Hour) // both renderings show the same age in days
		case *chart:
			v.MostEdits, v.MostRoutine = 3, 3 // Height divides by them
		}
	}
}
