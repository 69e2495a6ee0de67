# The program in front of a boot file (see the package comment). `go test` assembles it again and compares it with loader.bin:
#
#	as -o loader.o loader.S && objcopy -O binary -j .text loader.o loader.bin
#
# It is called as UEFI calls an application: the image's handle in RCX, the system table in RDX, and as all UEFI calls by
# Microsoft's convention: arguments in RCX, RDX, R8, R9 and from RSP+20h on, 20h bytes of room below them, RBX, RSI and RDI
# kept, RSP a multiple of 16 at a call. Chapters are those of the UEFI specification 2.10.

	.intel_syntax noprefix
	.text

# Offsets in the tables that the firmware has (4.3 and 4.4).
	.set BootServices, 0x60
	.set HandleProtocol, 0x98
	.set LoadImage, 0xc8
	.set StartImage, 0xd0
	.set InstallProtocols, 0x148
	.set UninstallProtocols, 0x150
# In the loaded image's protocol (9.1).
	.set LoadOptionsSize, 0x30
	.set LoadOptions, 0x38
# Errors (appendix D), without their highest bit.
	.set UNSUPPORTED, 3
	.set BUFFER_TOO_SMALL, 5

# On the stack.
	.set loadfile2, 0x40	# the protocol: one pointer to a function
	.set handle, 0x48	# what it is installed on
	.set kernel, 0x50	# the kernel's handle
	.set image, 0x58	# the kernel's loaded image protocol

start:
	push rbx
	push rsi
	push rdi
	sub rsp, 0x60
	mov rsi, rcx
	mov rbx, [rdx+BootServices]

	# Linux asks for its initial RAM disk by a device path of its own.
	lea rax, [rip+load_file]
	mov [rsp+loadfile2], rax
	mov qword ptr [rsp+handle], 0
	lea rcx, [rsp+handle]
	call initrd_protocols
	call [rbx+InstallProtocols]
	test rax, rax
	jnz leave

	# LoadImage(false, our handle, path, kernel, its size, &handle)
	xor ecx, ecx
	mov rdx, rsi
	lea r8, [rip+kernel_path]
	lea r9, [rip+places]
	add r9, [rip+kernel_at]
	mov rax, [rip+kernel_size]
	mov [rsp+0x20], rax
	lea rax, [rsp+kernel]
	mov [rsp+0x28], rax
	call [rbx+LoadImage]
	test rax, rax
	jnz withdraw

	mov rcx, [rsp+kernel]
	lea rdx, [rip+loaded_image_guid]
	lea r8, [rsp+image]
	call [rbx+HandleProtocol]
	test rax, rax
	jnz withdraw
	mov rax, [rsp+image]
	mov ecx, [rip+options_size]
	mov [rax+LoadOptionsSize], ecx
	lea rcx, [rip+places]
	add rcx, [rip+options_at]
	mov [rax+LoadOptions], rcx

	mov rcx, [rsp+kernel]
	xor edx, edx
	xor r8d, r8d
	call [rbx+StartImage]

	# Only a kernel that can't start comes back. The firmware frees this image, so nothing of it may stay known.
withdraw:
	mov rsi, rax
	mov rcx, [rsp+handle]
	call initrd_protocols
	call [rbx+UninstallProtocols]
	mov rax, rsi
leave:
	add rsp, 0x60
	pop rdi
	pop rsi
	pop rbx
	ret

# The arguments behind the first one: guid, path, guid, &protocol, null. The return address makes all 8 bytes farther.
initrd_protocols:
	lea rdx, [rip+device_path_guid]
	lea r8, [rip+initrd_path]
	lea r9, [rip+load_file2_guid]
	lea rax, [rsp+8+loadfile2]
	mov [rsp+8+0x20], rax
	mov qword ptr [rsp+8+0x28], 0
	ret

# LoadFile(this, path, boot policy, &size, buffer) gives the initial RAM disk, or the size that the buffer needs (13.2).
load_file:
	test r8b, r8b
	mov eax, UNSUPPORTED
	jnz refuse
	mov rcx, [rip+initrd_size]
	mov r10, [r9]
	mov [r9], rcx
	mov rdx, [rsp+0x28]
	mov eax, BUFFER_TOO_SMALL
	test rdx, rdx
	jz refuse
	cmp r10, rcx
	jb refuse
	mov r10, rsi
	mov r11, rdi
	lea rsi, [rip+places]
	add rsi, [rip+initrd_at]
	mov rdi, rdx
	rep movsb
	mov rsi, r10
	mov rdi, r11
	xor eax, eax
	ret
refuse:
	bts rax, 63
	ret

	.balign 4, 0	# releases of binutils would fill it with different NOPs
device_path_guid:
	.long 0x09576e91
	.word 0x6d3f, 0x11d2
	.byte 0x8e, 0x39, 0x00, 0xa0, 0xc9, 0x69, 0x72, 0x3b
load_file2_guid:
	.long 0x4006c0c1
	.word 0xfcb3, 0x403e
	.byte 0x99, 0x6d, 0x4a, 0x6c, 0x87, 0x24, 0xe0, 0x6d
loaded_image_guid:
	.long 0x5b1b31a1
	.word 0x9562, 0x11d2
	.byte 0x8e, 0x3f, 0x00, 0xa0, 0xc9, 0x69, 0x72, 0x3b
# LINUX_EFI_INITRD_MEDIA_GUID (Linux, include/linux/efi.h), as a vendor's medium (10.3.5.3), and the end of a path.
initrd_path:
	.byte 4, 3
	.word 20
	.long 0x5568e427
	.word 0x68fc, 0x4f3d
	.byte 0xac, 0x74, 0xca, 0x55, 0x52, 0x31, 0xcc, 0x68
	.byte 0x7f, 0xff
	.word 4
# Memory (10.3.2.3) of type loader's data; where, is nobody's business.
kernel_path:
	.byte 1, 3
	.word 24
	.long 2
	.quad 0, 0
	.byte 0x7f, 0xff
	.word 4

# Filled in for each boot file: how far from here, and how many bytes.
	.balign 8, 0
places:
options_at:
	.quad 0
options_size:
	.quad 0
kernel_at:
	.quad 0
kernel_size:
	.quad 0
initrd_at:
	.quad 0
initrd_size:
	.quad 0
