/** A cluster for the tests of JUnit 5 and 6. Begin with {@link dev.klamm.junit.KlammExtension}. */
package dev.klamm.junit;
