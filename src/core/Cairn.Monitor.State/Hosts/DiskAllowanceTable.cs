using System.Collections.Immutable;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Hosts;

/// <summary>The number of new OSDs that the key of each host may still create. The table is immutable.</summary>
/// <remarks>
/// There is at most one entry for each client, so expired entries are left in place. All times are cluster time.
/// </remarks>
public sealed class DiskAllowanceTable
{
    private readonly ImmutableSortedDictionary<string, DiskAllowance> _byHost;

    private DiskAllowanceTable(ImmutableSortedDictionary<string, DiskAllowance> byHost) => _byHost = byHost;

    public static DiskAllowanceTable Empty { get; } =
        new(ImmutableSortedDictionary.Create<string, DiskAllowance>(StringComparer.Ordinal));

    /// <summary>Whether the key of a host may create another OSD.</summary>
    public bool AllowsDisk(string host, long clockMs)
    {
        DiskAllowance? allowance = _byHost.GetValueOrDefault(host);
        return allowance is not null && allowance.IsUsable(clockMs);
    }

    /// <summary>Lists the allowances that have neither expired nor been used up, ordered by host.</summary>
    public IEnumerable<DiskAllowance> ListUsable(long clockMs) =>
        _byHost.Values.Where(allowance => allowance.IsUsable(clockMs));

    internal DiskAllowanceTable With(DiskAllowance allowance) => new(_byHost.SetItem(allowance.Host, allowance));

    internal DiskAllowanceTable Without(string host) => new(_byHost.Remove(host));

    /// <summary>Takes one disk from the allowance of a host for which <see cref="AllowsDisk"/> is true.</summary>
    internal DiskAllowanceTable Charge(string host)
    {
        DiskAllowance allowance = _byHost[host];
        return With(allowance with { Disks = allowance.Disks - 1 });
    }

    /// <summary>Returns one disk to the allowance of a host, if it has one. The expiry stays the same.</summary>
    internal DiskAllowanceTable Refund(string host)
    {
        DiskAllowance? allowance = _byHost.GetValueOrDefault(host);
        return allowance is null ? this : With(allowance with { Disks = allowance.Disks + 1 });
    }

    internal IEnumerable<DiskAllowanceState> ToWire() =>
        _byHost.Values.Select(static allowance => new DiskAllowanceState
        {
            Host = allowance.Host,
            Disks = allowance.Disks,
            UntilMs = allowance.UntilMs,
        });

    internal static DiskAllowanceTable FromWire(IEnumerable<DiskAllowanceState> states)
    {
        DiskAllowanceTable table = Empty;
        foreach (DiskAllowanceState state in states)
        {
            table = table.With(new DiskAllowance(state.Host, state.Disks, state.UntilMs));
        }

        return table;
    }
}
