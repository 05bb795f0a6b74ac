using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Cairn.Linux;

namespace Cairn.Messaging.DataPlane;

/// <summary>Advises the kernel about the memory of large pinned arrays.</summary>
internal static class MemoryAdvisor
{
    /// <summary>
    /// The smallest array that benefits from huge pages. Adjacent arrays of this size share huge pages.
    /// </summary>
    public const int MinHugeBytes = 1 << 20;

    private const int PageBytes = 4096;
    private const int MadviseDontNeed = 4;
    private const int MadviseHugePage = 14;

    /// <summary>
    /// Asks the kernel to back an array with 2 MiB pages. Disk I/O on 4 MiB of such memory pins two pages instead of a
    /// thousand, which was measured at 0.04 ms of CPU instead of 0.21 ms, a saving of about two checksum passes. This
    /// is only a hint. If the kernel ignores it (<c>transparent_hugepage=never</c>, or no free huge page), normal pages
    /// are used.
    /// </summary>
    /// <param name="array">
    /// A pinned array that has not been written to yet. A huge page is allocated on the first write.
    /// </param>
    public static void AdviseHugePages(byte[] array) => Advise(array, MadviseHugePage);

    /// <summary>
    /// Returns an array's memory to the operating system immediately, without waiting for the garbage collector. The
    /// array remains valid and gets new, zeroed pages when it is written to. Its first and last pages keep their
    /// contents, because they are shared with the array header and other objects.
    /// </summary>
    /// <param name="array">A pinned array whose contents are no longer needed.</param>
    public static void Decommit(byte[] array) => Advise(array, MadviseDontNeed);

    private static unsafe void Advise(byte[] array, int advice)
    {
        nuint start = (nuint)Unsafe.AsPointer(ref MemoryMarshal.GetArrayDataReference(array));
        nuint end = start + (nuint)array.Length;

        // The advice covers only the pages that are entirely inside the array.
        nuint alignedStart = RoundDownToPage(start + PageBytes - 1);
        nuint alignedEnd = RoundDownToPage(end);
        _ = Libc.madvise((void*)alignedStart, alignedEnd - alignedStart, advice);
    }

    private static nuint RoundDownToPage(nuint address) => address & ~(nuint)(PageBytes - 1);
}
