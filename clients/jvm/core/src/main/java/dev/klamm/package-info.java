/** Starts a klamm cluster as a child process, and controls it. Begin with {@link dev.klamm.Klamm}. */
package dev.klamm;
