namespace Cairn.Client;

/// <summary>The lock has expired, or was released or broken, or its object was removed. Nothing was changed.</summary>
/// <param name="message">The error message.</param>
public sealed class LockLostException(string message) : CairnException(CairnStatus.LeaseLost, message);
