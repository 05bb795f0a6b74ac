namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Gives others access to the arrays that large payloads are received in, to fill and send. They are pinned, used from a page boundary on,
/// and count towards <see cref="PooledBuffer.PooledBytesMax"/>.
/// </summary>
public static class PayloadArrays
{
    /// <summary>The smallest size that these arrays are used for.</summary>
    public const int BytesMin = 16 << 10;

    /// <returns>
    /// The array, and the offset of a page boundary in it. From there it has at least the requested bytes and a page more.
    /// </returns>
    public static (byte[] Array, int Start) Rent(int length)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(length, BytesMin);
        return BufferPool.Shared.RentArray(length);
    }

    public static void Return(byte[] array) => BufferPool.Shared.Return(array);

    /// <summary>Tells the pool that an array will not be returned.</summary>
    public static void Forget(byte[] array) => BufferPool.Shared.Forget(array);
}
