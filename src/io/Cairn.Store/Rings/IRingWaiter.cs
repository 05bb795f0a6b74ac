namespace Cairn.Store.Rings;

/// <summary>Hears that an operation of a <see cref="DiskRing"/> has ended. It must neither throw nor wait for long.</summary>
internal interface IRingWaiter
{
    /// <param name="result">How many bytes were read or written, which may be too few. If negative, it is the error's number.</param>
    void Ended(int result);
}
