namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Bytes of a client's share of a <see cref="ReceiveBudget"/> that are reserved until this object is disposed. It has
/// one owner at a time, which disposes it once.
/// </summary>
public sealed class MemoryReservation : IDisposable
{
    private readonly ClientReceiveBudget _share;

    internal MemoryReservation(ClientReceiveBudget share, int bytes)
    {
        _share = share;
        Bytes = bytes;
    }

    public long Bytes { get; private set; }

    /// <summary>Changes the reservation to the memory that is in use, even if that exceeds the budget.</summary>
    public void Resize(long bytes)
    {
        if (bytes != Bytes)
        {
            _share.Adjust(bytes - Bytes);
            Bytes = bytes;
        }
    }

    public void Dispose() => _share.Release(Bytes);
}
