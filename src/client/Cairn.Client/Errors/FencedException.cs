using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// The operation was not applied, because another process owns the namespace's lock, or because the volume has changed
/// since the epoch of the context (see <see cref="PoolContext.AsOfEpoch"/>).
/// </summary>
/// <param name="message">The error message.</param>
public sealed class FencedException(string message) : CairnException(OpStatus.Fenced, message);
