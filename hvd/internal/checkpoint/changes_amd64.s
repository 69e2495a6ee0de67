#include "go_asm.h"
#include "textflag.h"

// EQUAL stores a bit for each word of the nth 128 bytes: whether it is the same.
#define EQUAL(n) \
	VMOVDQU   (128*(n))(SI), Y0;        \
	VMOVDQU   (128*(n)+32)(SI), Y1;     \
	VMOVDQU   (128*(n)+64)(SI), Y2;     \
	VMOVDQU   (128*(n)+96)(SI), Y3;     \
	VPCMPEQD  (128*(n))(DI), Y0, Y0;    \
	VPCMPEQD  (128*(n)+32)(DI), Y1, Y1; \
	VPCMPEQD  (128*(n)+64)(DI), Y2, Y2; \
	VPCMPEQD  (128*(n)+96)(DI), Y3, Y3; \
	VPACKSSDW Y1, Y0, Y0;               \
	VPACKSSDW Y3, Y2, Y2;               \
	VPACKSSWB Y2, Y0, Y0;               \
	VPERMD    Y0, Y7, Y0;               \
	VPMOVMSKB Y0, AX;                   \
	MOVL      AX, (4*(n))(R10)

#define EQUAL4(n) EQUAL(n); EQUAL(n+1); EQUAL(n+2); EQUAL(n+3)

// The first pass has no branch, and leaves each chunk's byte of unchanged words on the stack. The
// second visits only the chunks that have changed, 64 bits of which BX holds.
//
// func findChangesAVX2(dst *[maxChanges]byte, old, now *[4096]byte) int
TEXT ·findChangesAVX2(SB), NOSPLIT, $128-32
	MOVQ      dst+0(FP), DX
	MOVQ      old+8(FP), DI
	MOVQ      now+16(FP), SI
	LEAQ      ·shuffles(SB), R8
	MOVQ      SP, R10
	VPMOVZXBD shuffleTables_lanes(R8), Y7
	VPCMPEQD  Y6, Y6, Y6
	EQUAL4(0)
	EQUAL4(4)
	EQUAL4(8)
	EQUAL4(12)
	EQUAL4(16)
	EQUAL4(20)
	EQUAL4(24)
	EQUAL4(28)
	XORL      R9, R9

half:
	VPCMPEQB  (R10)(R9*1), Y6, Y0
	VPCMPEQB  32(R10)(R9*1), Y6, Y1
	VPMOVMSKB Y0, BX
	VPMOVMSKB Y1, AX
	SHLQ      $32, AX
	ORQ       AX, BX
	XORQ      $-1, BX
	JZ        next

chunk:
	BSFQ      BX, CX
	ADDQ      R9, CX
	MOVBLZX   (R10)(CX*1), AX
	MOVB      CX, (DX)
	MOVB      AX, 1(DX)
	SHLQ      $5, CX
	VMOVDQU   (SI)(CX*1), Y0
	VMOVDQU   Y0, (DI)(CX*1)
	VPMOVZXBD shuffleTables_gather(R8)(AX*8), Y1
	VPERMD    Y0, Y1, Y0
	VMOVDQU   Y0, 2(DX)
	ADDQ      shuffleTables_size(R8)(AX*8), DX
	LEAQ      -1(BX), AX
	ANDQ      AX, BX
	JNZ       chunk

next:
	XORQ $64, R9
	JNZ  half
	SUBQ dst+0(FP), DX
	MOVQ DX, ret+24(FP)
	VZEROUPPER
	RET

// func applyChangesAVX2(to *[4096]byte, changes *byte, n int)
TEXT ·applyChangesAVX2(SB), NOSPLIT, $0-24
	MOVQ to+0(FP), DI
	MOVQ changes+8(FP), SI
	MOVQ n+16(FP), DX
	ADDQ SI, DX
	LEAQ ·shuffles(SB), R8
	JMP  more

chunk:
	MOVBLZX   (SI), CX
	MOVBLZX   1(SI), AX
	ANDL      $127, CX
	SHLL      $5, CX
	VPMOVSXBD shuffleTables_spread(R8)(AX*8), Y1
	VPERMD    2(SI), Y1, Y0
	VBLENDVPS Y1, (DI)(CX*1), Y0, Y0
	VMOVDQU   Y0, (DI)(CX*1)
	ADDQ      shuffleTables_size(R8)(AX*8), SI

more:
	CMPQ SI, DX
	JCS  chunk
	VZEROUPPER
	RET
