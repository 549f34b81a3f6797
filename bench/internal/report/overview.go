package report

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// These workloads have a table of their own, with a row for each system.
const (
	Rest  = "rest"
	Scale = "cluster-scale"
)

// column is a column of such a table.
type column struct {
	title  string
	metric Metric
}

var ownTables = map[string][]column{
	Rest: {
		{"anonymous, peak", Anonymous}, {"anonymous, at rest", Extra("idle_anonymous_mib")},
		{"mapped, peak", Mapped}, {"mapped, at rest", Extra("idle_mapped_mib")},
	},
	Scale: {
		{"nodes", Extra("nodes")}, {"requests/s", Throughput}, {"p99", P99},
		{"cores used by the server", Extra("server_cores")}, {"cores used by the client", Extra("client_cores")},
	},
}

// Overview prints the main figures, below a line about the machine and the date.
func (r *Results) Overview(b *strings.Builder) {
	fmt.Fprintf(b, "%d cores, %s, %s.", r.Machine.Cores, r.Machine.FS, r.Started.Format(time.DateOnly))
	if r.Machine.busy() {
		b.WriteString(" **The machine was busy with other work**: throughput and p99 mean little.")
	}
	b.WriteString("\n")
	var rows strings.Builder
	for _, w := range r.Workloads {
		if columns := ownTables[w.Name]; columns != nil {
			r.bySystem(b, w, columns)
			continue
		}
		for _, system := range r.Systems {
			if base := r.base(system); !grows(w.Name) && strings.HasPrefix(system.Name, measured) && base != system.Name {
				r.overviewRow(&rows, w, system.Name, base)
			}
		}
	}
	if rows.Len() == 0 {
		return
	}
	fmt.Fprintf(b, "\nMedians of keelson's ratio to %s", r.bases())
	if slices.ContainsFunc(r.Systems, func(s System) bool { return s.Name == r.bases()+slackSuffix }) {
		b.WriteString(", and in parentheses to etcd with keelson's timer slack")
	}
	fmt.Fprintf(b, ".\nMemory is the peak of keelson / %s.\n\n", r.bases())
	fmt.Fprintf(b, "| workload | %s | throughput | p99 | server CPU | anonymous memory | mapped memory |\n|---|---|---:|---:|---:|---:|---:|\n%s", r.bases(), &rows)
}

// slackSuffix names the variant of a baseline that has keelson's timer slack.
const slackSuffix = "-slack"

// overviewRow prints nothing if one of the two systems has no figures.
func (r *Results) overviewRow(b *strings.Builder, w *Workload, system, base string) {
	ours, theirs := w.Systems[system], w.Systems[base]
	cpu, ok := theirs.Absolute(CPUPerOp)
	if !ok || len(ours.Values(CPUPerOp)) == 0 {
		return
	}
	figures := Time(cpu.Median) + " of CPU"
	if rate, ok := theirs.Absolute(Throughput); ok && w.Rate == 0 {
		figures = Number(rate.Median) + "/s, " + figures
	}
	if r.bases() != base { // there are several baselines
		figures = base + ": " + figures
	}
	fmt.Fprintf(b, "| `%s` %s | %s |", w.Name, w.Doc, figures)
	for _, m := range []Metric{Throughput, P99, CPUPerOp} {
		cell := ""
		if ratio, ok := ours.Ratio(theirs, m); ok {
			cell = times(ratio.Median)
		}
		if ratio, ok := ours.Ratio(w.Systems[base+slackSuffix], m); ok {
			cell += " (" + times(ratio.Median) + ")"
		}
		if m.Key == Throughput.Key && w.Rate > 0 {
			cell = "fixed"
		}
		fmt.Fprintf(b, " %s |", cell)
	}
	for _, m := range []Metric{Anonymous, Mapped} {
		fmt.Fprintf(b, " %.0f / %.0f MiB |", slices.Max(ours.Values(m)), slices.Max(theirs.Values(m)))
	}
	b.WriteString("\n")
}

// bySystem prints a table of one workload.
func (r *Results) bySystem(b *strings.Builder, w *Workload, columns []column) {
	fmt.Fprintf(b, "\n`%s`: %s.\n\n| system |", w.Name, w.Doc)
	for _, c := range columns {
		b.WriteString(" " + c.title + " |")
	}
	b.WriteString("\n|---|" + strings.Repeat("---:|", len(columns)) + "\n")
	for _, system := range r.Systems {
		s := w.Systems[system.Name]
		fmt.Fprintf(b, "| `%s` |", system.Name)
		if why := s.without(); why != "" {
			fmt.Fprintf(b, " %s |%s\n", why, strings.Repeat(" |", len(columns)-1))
			continue
		}
		for _, c := range columns {
			b.WriteString(" " + s.cell(nil, c.metric, true) + " |")
		}
		b.WriteString("\n")
	}
}
