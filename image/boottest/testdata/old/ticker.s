# A task for GNU Mach that prints "tick 0001" and so on. In between it waits 500 ms for a message
# that never comes, so it needs the kernel's clock, scheduler and user mode.
	.globl	_start
_start:	mov	$26, %eax		# mach_reply_port
	call	trap
	mov	%eax, %ebx
wait:	push	$0
	push	$500
	push	%ebx
	push	$64
	push	$0
	push	$0x102			# MACH_RCV_MSG | MACH_RCV_TIMEOUT
	push	$message
	mov	$25, %eax		# mach_msg_trap
	call	trap
	mov	$last, %esi
count:	incb	(%esi)
	cmpb	$'9', (%esi)
	jbe	print
	movb	$'0', (%esi)
	dec	%esi
	jmp	count
print:	push	$line
	mov	$30, %eax		# mach_print, which only the kernel with a debugger has
	call	trap
	add	$32, %esp
	jmp	wait
trap:	neg	%eax
	lcall	$7, $0
	ret

line:	.ascii	"tick 000"
last:	.asciz	"0\n"
	.balign	4
message: .skip	64
