using Cairn.Store.Devices;

namespace Cairn.Store.Rings;

/// <summary>
/// Lets a thread start disk I/O and continue with other work. The same thread later reaps the completion, so no other
/// thread has to be woken. A store uses the calling thread's ring, or its own threads if the caller has none.
/// </summary>
/// <remarks>
/// <see cref="IoUringDiskRing"/> is the production implementation. Tests use one backed by a simulated disk that fails
/// and loses power.
/// </remarks>
public abstract class DiskRing
{
    [ThreadStatic]
    private static DiskRing? ThreadRing;

    /// <summary>
    /// The calling thread's ring. A thread that sets it must keep polling that ring for as long as stores are open.
    /// </summary>
    public static DiskRing? Current
    {
        get => ThreadRing;
        set => ThreadRing = value;
    }

    /// <summary>
    /// Whether the stores of this process may create rings to submit many operations together. True by default.
    /// </summary>
    public static bool IsIoUringAllowed { get; set; } = true;

    /// <summary>The number of additional reads that the ring can accept.</summary>
    internal abstract int FreeReadSlots { get; }

    internal abstract bool IsBusy { get; }

    /// <summary>Starts a read of whole blocks.</summary>
    internal abstract void Read(FileLocation from, IoBuffer buffer, IRingWaiter waiter, bool usesPageCache = true);

    /// <summary>
    /// Starts writing one or two pieces. They are on stable storage when the waiter is notified, but earlier writes may
    /// not be.
    /// </summary>
    internal abstract void WriteDurably(FileLocation to, ReadOnlySpan<IoBuffer> pieces, IRingWaiter waiter);

    /// <summary>Polls the ring once on behalf of its owning thread, which may be blocked on the store.</summary>
    /// <param name="waitMs">How long to wait for a completion.</param>
    internal abstract void Poll(int waitMs);
}
