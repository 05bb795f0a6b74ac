namespace Cairn.Client;

/// <summary>
/// The object is the first underlying object of a striped object, and the operation would have treated it as the entire
/// striped object. Nothing was changed. Use <see cref="StripedObject"/> to access striped objects.
/// </summary>
/// <param name="message">The error message.</param>
public sealed class StripedFileException(string message) : CairnException(CairnStatus.Striped, message);
