using Cairn.Client.Namespaces;
using Cairn.Maps.Namespaces;

namespace Cairn.Client;

public sealed partial class CairnClient
{
    /// <summary>Returns the control over who may write a namespace, and over moving it into and out of the trash.</summary>
    internal NamespaceControl ControlOf(PoolContext ns, string place = "") => new(this, ns, place);

    /// <summary>Lists the namespaces of a pool that have a writer or are in the trash.</summary>
    internal IReadOnlyList<NamespaceState> NamespacesIn(PoolContext pool) =>
        [.. Map.Namespaces.Values.Where(n => n.Id.Pool == pool.PoolId)];
}
