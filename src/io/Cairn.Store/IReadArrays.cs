namespace Cairn.Store;

/// <summary>
/// Where the arrays come from that large reads are answered in. A daemon gives the store those that its network receives in: what one of
/// them does not need at the moment, the other has. Thread-safe.
/// </summary>
public interface IReadArrays
{
    /// <summary>
    /// Returns a pinned array. From a block boundary on, it has room for <paramref name="length"/> bytes and one more block.
    /// </summary>
    /// <returns>The array, and where in it that boundary is.</returns>
    (byte[] Array, int Start) Rent(int length);

    void Return(byte[] array);

    /// <summary>Tells the pool that the array will not be returned.</summary>
    void Forget(byte[] array);
}
