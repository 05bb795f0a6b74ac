namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Exposes the pool of arrays used for large payloads, so that other components can fill and send them. The arrays are
/// pinned, are used starting at a page boundary, and count toward <see cref="PooledBuffer.MaxPooledBytes"/>.
/// </summary>
public static class PayloadArrayPool
{
    /// <summary>The smallest size that these arrays are used for.</summary>
    public const int MinBytes = 16 << 10;

    /// <returns>
    /// The array and the offset of a page boundary in it. From that offset, it is at least one page longer than
    /// requested.
    /// </returns>
    public static (byte[] Array, int Start) Rent(int length)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(length, MinBytes);
        return BufferPool.Shared.RentArray(length);
    }

    public static void Return(byte[] array) => BufferPool.Shared.Return(array);

    /// <summary>Notifies the pool that an array will not be returned.</summary>
    public static void Untrack(byte[] array) => BufferPool.Shared.Untrack(array);
}
