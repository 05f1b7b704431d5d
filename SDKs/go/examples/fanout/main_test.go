package main

func Example_aThousandChildrenCountThePrimes() {
	main()
	// Output:
	// there are 9592 primes below 100,000
	// 1000 children counted them
}
