namespace Cairn.Client;

/// <summary>
/// A comparison or assertion in a compound operation failed, and nothing was changed. If the object does not exist,
/// <see cref="ObjectNotFoundException"/> is thrown instead.
/// </summary>
/// <param name="message">The error message.</param>
/// <param name="status">The specific error code.</param>
public sealed class ConditionFailedException(string message, CairnStatus status) : CairnException(status, message);
