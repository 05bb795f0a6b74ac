namespace Cairn.Store.Rings;

/// <summary>
/// Receives the completion of a <see cref="DiskRing"/> operation. It must not throw or block for long.
/// </summary>
internal interface IRingWaiter
{
    /// <param name="result">
    /// The number of bytes transferred, which may be fewer than requested, or a negative errno.
    /// </param>
    void OnCompleted(int result);
}
