using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// This client may not write to the volume, because it has not acquired the lock or another client has taken it over. The write was
/// rejected and will never be applied. However, if it was sent more than once, an earlier attempt may have been applied.
/// </summary>
internal sealed class FencedException(string message) : CairnException(OpStatus.Fenced, message);
