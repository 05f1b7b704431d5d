// Command report schedules a workflow for every night in a time zone, and triggers it once now.
package main

import (
	"context"
	"fmt"
	"log"

	"flotilla.example/flotilla"
)

var report = flotilla.NewWorkflow("nightly_report", 1, func(w *flotilla.Context, region string) (string, error) {
	sales, err := flotilla.Step(w, "add_up", func(context.Context) (int, error) { return len(region) * 1_000, nil })
	if err != nil {
		return "", err
	}
	return flotilla.Step(w, "write", func(context.Context) (string, error) {
		return fmt.Sprintf("%s: %d cents", region, sales), nil
	})
})

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	node, err := flotilla.Open(ctx, flotilla.Config{Memory: true, LogLevel: flotilla.LevelWarning}, report)
	if err != nil {
		return err
	}
	defer node.Close()

	nightly := flotilla.Schedule{Cron: "30 2 * * *", TimeZone: "Europe/Berlin"}
	if err := report.Schedule(ctx, node, "reports", nightly, "north"); err != nil {
		return err
	}
	if err := node.TriggerSchedule(ctx, "reports"); err != nil {
		return err
	}
	schedule, err := node.DescribeSchedule(ctx, "reports")
	if err != nil {
		return err
	}
	log.Println("the next report is due at", schedule.Next[0])
	latest := schedule.Recent[len(schedule.Recent)-1]
	text, err := report.Attach(node, latest.Workflow).Result(ctx)
	if err != nil {
		return err
	}
	fmt.Println("fired now:", text)
	return node.DeleteSchedule(ctx, "reports")
}
