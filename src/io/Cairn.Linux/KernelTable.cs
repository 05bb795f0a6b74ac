using System.Runtime.InteropServices;

namespace Cairn.Linux;

/// <summary>
/// The addresses of the vector loops in Cairn.App/Kernels/kernels.c. An address is zero if the CPU cannot run that
/// loop.
/// </summary>
[StructLayout(LayoutKind.Sequential)]
public readonly partial record struct KernelTable(nint Crc32C, nint CodingMatrix, nint Straw2)
{
    /// <remarks>Only the native executable for x86-64 contains this function.</remarks>
    [LibraryImport("cairn-kernels", EntryPoint = "cairn_select_kernels")]
    public static partial KernelTable SelectForThisCpu();
}
