using Cairn.Client;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes;

/// <summary>
/// The state that a read needs to interpret a volume's objects. Both parts must be used together: OSDs serve
/// <paramref name="Objects"/> only as long as a missing object means that the data is in <paramref name="Parent"/>, or
/// is zero if there is none.
/// </summary>
internal sealed record ReadView(PoolContext Objects, ParentLayer? Parent);
