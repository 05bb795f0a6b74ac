namespace Cairn.Client;

/// <summary>The pool does not exist or has been removed.</summary>
/// <param name="message">The error message.</param>
public sealed class PoolNotFoundException(string message) : CairnException(CairnStatus.NoSuchPool, message);
