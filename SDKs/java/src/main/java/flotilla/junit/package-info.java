/** The JUnit 5 extension. Only this package needs JUnit on the class path. */
package flotilla.junit;
