using Cairn.Store.Devices;

namespace Cairn.Store.Rings;

/// <summary>
/// Lets a thread begin disk I/O and go on with other work. The same thread later hears that the I/O has ended, so that no other thread has
/// to be woken. A store uses the ring of the thread that calls it, and its own threads where the caller has none.
/// </summary>
/// <remarks><see cref="KernelRing"/> is the real one. Tests have one over a disk that fails and loses power.</remarks>
public abstract class DiskRing
{
    [ThreadStatic]
    private static DiskRing? t_current;

    /// <summary>The calling thread's ring. A thread that sets it must keep polling that ring for as long as stores are open.</summary>
    public static DiskRing? Current
    {
        get => t_current;
        set => t_current = value;
    }

    /// <summary>How many more reads the ring can take now.</summary>
    internal abstract int RoomForReads { get; }

    internal abstract bool IsBusy { get; }

    /// <summary>Begins to fill a buffer through the kernel's page cache.</summary>
    internal abstract void Read(FilePlace from, BlockPiece buffer, IRingWaiter waiter);

    /// <summary>Begins to write one or two pieces. They are on stable media when the waiter is told. Earlier writes need not be.</summary>
    internal abstract void WriteDurably(FilePlace to, ReadOnlySpan<BlockPiece> pieces, IRingWaiter waiter);

    /// <summary>Polls the ring once on behalf of its own thread, which may be waiting for the store.</summary>
    /// <param name="waitMs">How long to wait for a completion.</param>
    internal abstract void StandIn(int waitMs);
}
