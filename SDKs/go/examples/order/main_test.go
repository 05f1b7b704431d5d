package main

import (
	"errors"
	"fmt"
	"time"

	"flotilla.example/flotilla"
)

func Example_aKettleIsShippedAndAUnicornIsRefunded() {
	config := flotilla.Config{Memory: true, LogLevel: flotilla.LevelError}
	fmt.Println("error:", run(config, "kettle", time.Millisecond))
	fmt.Println("out of stock:", errors.Is(run(config, "unicorn", time.Millisecond), ErrOutOfStock))
	// Output:
	// reserve kettle
	// charge kettle
	// ship kettle
	// parcel of kettle
	// error: <nil>
	// reserve unicorn
	// charge unicorn
	// refund unicorn
	// release unicorn
	// out of stock: true
}
