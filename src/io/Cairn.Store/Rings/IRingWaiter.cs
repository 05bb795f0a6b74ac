namespace Cairn.Store.Rings;

/// <summary>Is told when an operation of a <see cref="DiskRing"/> has completed. It must not throw, or block for long.</summary>
internal interface IRingWaiter
{
    /// <param name="result">How many bytes were read or written, which may be too few. If negative, it is the error's number.</param>
    void Ended(int result);
}
