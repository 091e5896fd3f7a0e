#include "textflag.h"

GLOBL original<>(SB), NOPTR, $8 // the vDSO's clock_gettime
GLOBL offset<>(SB), NOPTR, $8   // points to the seconds, outside the Go heap

// func install(seconds *atomic.Int64) bool
TEXT ·install(SB), NOSPLIT, $0-9
	MOVQ  runtime·vdsoClockgettimeSym(SB), AX
	TESTQ AX, AX
	SETNE ret+8(FP)
	JEQ   done
	MOVQ  AX, original<>(SB)
	MOVQ  seconds+0(FP), AX
	MOVQ  AX, offset<>(SB)
	LEAQ  gettime<>(SB), AX
	MOVQ  AX, runtime·vdsoClockgettimeSym(SB)

done:
	RET

// gettime is clock_gettime with the C calling convention: the clock in DI, the timespec in SI. The runtime calls it on the system stack.
TEXT gettime<>(SB), NOSPLIT|NOFRAME, $0
	MOVQ  original<>(SB), AX
	TESTL DI, DI             // CLOCK_REALTIME is 0
	JEQ   wall
	JMP   AX

wall:
	PUSHQ SI // also aligns the stack to 16 bytes
	CALL  AX
	POPQ  SI
	MOVQ  offset<>(SB), CX
	MOVQ  (CX), CX
	ADDQ  CX, (SI)
	RET
