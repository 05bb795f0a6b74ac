namespace Cairn.Client;

/// <summary>An exclusive create failed because the object already exists.</summary>
/// <param name="message">The error message.</param>
public sealed class ObjectExistsException(string message) : CairnException(CairnStatus.Exists, message);
