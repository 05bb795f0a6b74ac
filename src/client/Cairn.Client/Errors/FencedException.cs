using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// This client may not write the volume: its process has not taken it, or another has taken it over. The write was refused and will never
/// be applied. But if it was sent more than once, an earlier attempt may have been.
/// </summary>
internal sealed class FencedException(string message) : CairnException(OpStatus.Fenced, message);
