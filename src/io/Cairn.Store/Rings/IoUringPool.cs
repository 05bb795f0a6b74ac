using System.Collections.Concurrent;

namespace Cairn.Store.Rings;

/// <summary>Rings for threads that submit several operations together and wait for all of them.</summary>
internal static class IoUringPool
{
    public const int Entries = 128;

    private static readonly ConcurrentStack<IoUring> Idle = [];
    private static volatile bool IsUnsupported;

    /// <summary>Returns an idle ring, or creates one.</summary>
    /// <returns>Null if io_uring is unavailable, so that the operations must be performed one by one.</returns>
    public static IoUring? Rent()
    {
        if (Idle.TryPop(out IoUring? ring))
        {
            return ring;
        }

        if (IsUnsupported || !DiskRing.IsIoUringAllowed)
        {
            return null;
        }

        try
        {
            return IoUring.Create(Entries);
        }
        catch (IOException)
        {
            IsUnsupported = true; // The OSD logs at startup that io_uring is unavailable.
            return null;
        }
    }

    /// <summary>Returns a ring whose completions have all been reaped.</summary>
    public static void Return(IoUring ring) => Idle.Push(ring);
}
