using Cairn.Client;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes;

/// <summary>
/// What a read needs to interpret a volume's objects. The parts belong together: OSDs serve <paramref name="Objects"/> only as long as a
/// missing object means that the data is in <paramref name="Parent"/>, or is zero if there is none.
/// </summary>
internal sealed record ReadView(PoolContext Objects, ParentLayer? Parent);
