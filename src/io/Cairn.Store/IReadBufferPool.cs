namespace Cairn.Store;

/// <summary>
/// Provides the arrays for large reads. A daemon passes in the pool that it also uses for network receives, so that the
/// two share spare memory. Thread-safe.
/// </summary>
public interface IReadBufferPool
{
    /// <summary>
    /// Rents a pinned array that can hold <paramref name="length"/> bytes plus one block, starting at a block boundary.
    /// </summary>
    /// <returns>The array and the offset of the block boundary in it.</returns>
    (byte[] Array, int Start) Rent(int length);

    void Return(byte[] array);
}
