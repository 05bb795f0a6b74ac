using Cairn.Client.Namespaces;
using Cairn.Maps.Namespaces;

namespace Cairn.Client;

public sealed partial class CairnClient
{
    /// <summary>Returns an object that controls a namespace's writers and moves it into and out of the trash.</summary>
    internal NamespaceManager GetNamespaceManager(PoolContext ns, string endpoint = "") => new(this, ns, endpoint);

    /// <summary>Lists the namespaces of a pool that have a writer or are in the trash.</summary>
    internal IReadOnlyList<NamespaceState> GetNamespaces(PoolContext pool) =>
        [.. Map.Namespaces.Values.Where(n => n.Id.Pool == pool.PoolId)];
}
