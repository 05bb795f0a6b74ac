using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// Finds the grants that a command has given to clients or taken from them. It compares the maps before and after the
/// command, so no handler can forget to report a change.
/// </summary>
internal static class CapabilityDiff
{
    /// <summary>Returns one entry for each client whose grants differ, or null if there is no such client.</summary>
    public static CapabilityReport? Compute(OsdMap before, OsdMap after, Command command)
    {
        if (!ReferenceEquals(before.Auth, after.Auth))
        {
            IEnumerable<string> clients = before.Auth.Keys.Union(after.Auth.Keys).Order(StringComparer.Ordinal);
            IEnumerable<string> changed = clients.Where(c => ClientCaps.Get(before, c) != ClientCaps.Get(after, c));
            return CreateReport(changed.Select(client => CompareGrants(client, before, after)));
        }

        PoolRename? rename = command.PoolRename;
        if (rename is not null && rename.Name != rename.NewName)
        {
            return CreateReport(after.Auth.Select(entry => DescribeRename(entry.Key, entry.Value, rename)));
        }

        return null;
    }

    private static CapabilityDelta CompareGrants(string client, OsdMap before, OsdMap after)
    {
        ClientCaps oldCaps = ClientCaps.Get(before, client);
        ClientCaps newCaps = ClientCaps.Get(after, client);
        return new CapabilityDelta
        {
            Entity = client,
            AddedMon = { Subtract(newCaps.Mon, oldCaps.Mon) },
            AddedOsd = { Subtract(newCaps.Osd, oldCaps.Osd) },
            RemovedMon = { Subtract(oldCaps.Mon, newCaps.Mon) },
            RemovedOsd = { Subtract(oldCaps.Osd, newCaps.Osd) },
        };
    }

    /// <summary>
    /// Grants refer to pools by name. A rename therefore ends the effect of those with the old name, and makes those
    /// with the new name apply to the pool.
    /// </summary>
    private static CapabilityDelta DescribeRename(string client, ClientCaps caps, PoolRename rename) =>
        new()
        {
            Entity = client,
            AddedMon = { ClientCaps.SelectGrantsForPool(caps.Mon, rename.NewName) },
            AddedOsd = { ClientCaps.SelectGrantsForPool(caps.Osd, rename.NewName) },
            RemovedMon = { ClientCaps.SelectGrantsForPool(caps.Mon, rename.Name) },
            RemovedOsd = { ClientCaps.SelectGrantsForPool(caps.Osd, rename.Name) },
        };

    private static IEnumerable<string> Subtract(string caps, string other) =>
        ClientCaps.ListGrants(caps).Except(ClientCaps.ListGrants(other));

    private static CapabilityReport? CreateReport(IEnumerable<CapabilityDelta> deltas)
    {
        CapabilityReport report = new() { Clients = { deltas.Where(static delta => CountGrants(delta) > 0) } };
        return report.Clients.Count > 0 ? report : null;
    }

    private static int CountGrants(CapabilityDelta delta) =>
        delta.AddedMon.Count + delta.AddedOsd.Count + delta.RemovedMon.Count + delta.RemovedOsd.Count;
}
