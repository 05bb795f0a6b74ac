namespace Cairn.Store.Tests.Faults;

/// <summary>A fault that affects either one disk call or all calls from that one on.</summary>
public enum InjectedFault
{
    Error,
    ErrorOnce,
    Full,
    FullOnce,

    /// <summary>One write stops halfway.</summary>
    ShortWrite,

    /// <summary>No call fails, but some take several milliseconds.</summary>
    Slow,
}

/// <summary>Half of the write reaches the disk before this is thrown.</summary>
internal sealed class ShortWriteException(string message) : IOException(message);
