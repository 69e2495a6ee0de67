// Computes with AVX2, FMA and BMI2 in two processes at once, and in a signal handler: every result must be what it is without the others.
// Each sum ends with all vector registers in their first state, which a processor may store as used or as unused.
#include <signal.h>
#include <stdio.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

// GCC's own vectors, since an emulated guest takes minutes to compile immintrin.h.
typedef unsigned ints __attribute__((vector_size(32)));
typedef unsigned long longs __attribute__((vector_size(32)));
typedef double doubles __attribute__((vector_size(32)));

static __attribute__((noipa)) unsigned long sum(int seed, unsigned rounds) {
	ints whole = {seed, 2, 3, 4, 5, 6, 7, 8}, turn = {5, 6, 7, 0, 1, 2, 3, 4};
	doubles real = {seed, 0.5, 0.25, 0.125};
	for (unsigned i = 1; i < rounds; i++) {
		real = real * 0.999 + (double)i;
		whole = __builtin_shuffle(whole, turn) * (2 * i + 1) + (ints)real;
	}
	unsigned long digest = 0;
	for (int i = 0; i < 4; i++) digest = digest * 31 + __builtin_ia32_pext_di(((longs)whole)[i], 0x7777777777777777);
	__builtin_ia32_vzeroall();
	return digest;
}

static unsigned long inHandler;
static volatile int broken, handled;

static void interrupt(int signal) {
	handled++;
	if (sum(9, 20) != inHandler) broken = 1;
	(void)signal;
}

int main(void) {
	unsigned long want[4];
	inHandler = sum(9, 20);
	for (int i = 0; i < 4; i++) want[i] = sum(i, 10000);
	pid_t other = fork();
	struct itimerval often = {{0, 3000}, {0, 3000}};
	signal(SIGALRM, interrupt);
	setitimer(ITIMER_REAL, &often, 0);
	for (int i = 0; i < 600 && !broken; i++) {
		int n = (i + (other == 0)) % 4;
		if (sum(n, 10000) != want[n]) broken = 1;
		if (i % 16 == 0) usleep(100);
	}
	if (other == 0) _exit(broken);
	setitimer(ITIMER_REAL, &(struct itimerval){0}, 0);
	int status = 0;
	wait(&status);
	printf("%lx, %d signals\n", want[0] ^ want[1] ^ want[2] ^ want[3], handled);
	return broken || status;
}
