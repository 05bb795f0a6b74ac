namespace Cairn.Client;

/// <summary>The object does not exist.</summary>
/// <param name="message">The error message.</param>
public sealed class ObjectNotFoundException(string message) : CairnException(CairnStatus.NotFound, message);
