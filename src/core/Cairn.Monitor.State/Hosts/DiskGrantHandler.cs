using System.Globalization;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;

namespace Cairn.Monitor.State.Hosts;

/// <summary>Sets the disk allowances of hosts, as <c>host add</c> and <c>host allow-disks</c> do.</summary>
internal static class DiskGrantHandler
{
    private const uint MaxDisks = 1000;
    private const ulong MaxDurationMs = 30L * 86_400_000;

    /// <summary>Changes the capabilities of the command's hosts, and replaces their allowances if it has one.</summary>
    public static ChangeResult GrantHosts(Draft draft, HostGrant command)
    {
        DiskGrant? disks = command.Disks;
        if (disks is null || draft.IsFromRelease01)
        {
            return AuthHandler.GrantHosts(draft, command);
        }

        ChangeResult? refusal = Validate(disks) ?? CheckHostKeys(draft, command);
        if (refusal is not null)
        {
            return refusal;
        }

        if (!command.Add && command.Pools.Count == 0)
        {
            return ChangeResult.Ok(SetAllowances(draft, command));
        }

        ChangeResult result = AuthHandler.GrantHosts(draft, command);
        if (result.Status != CommandStatus.Ok)
        {
            return result;
        }

        string allowances = SetAllowances(draft, command);
        return result with { Message = $"{result.Message}; {allowances}" };
    }

    private static ChangeResult? Validate(DiskGrant disks)
    {
        if (disks.Count > MaxDisks)
        {
            return ChangeResult.Invalid($"a host can be allowed at most {MaxDisks} disks at a time");
        }

        if (disks.DurationMs is 0 or > MaxDurationMs)
        {
            return ChangeResult.Invalid("the lifetime of a disk allowance must be positive and no more than 30 days");
        }

        return null;
    }

    /// <summary>Refuses an allowance for a host without a host key, unless the command gives it one.</summary>
    private static ChangeResult? CheckHostKeys(Draft draft, HostGrant command)
    {
        string? unknown = command.Hosts.FirstOrDefault(host => !HostKeyPolicy.HasHostKey(draft.Map, host));
        if (command.Add || unknown is null)
        {
            return null;
        }

        return ChangeResult.NotFound(
            ErrorCode.ClientNotFound,
            $"client.{unknown} is not the key of a host; add the host with 'cairn host add'. "
                + "Administrators and clients with 'profile osd-provisioner' need no allowance"
        );
    }

    /// <returns>A description of the change.</returns>
    private static string SetAllowances(Draft draft, HostGrant command)
    {
        DiskGrant disks = command.Disks;
        long untilMs = draft.ClockMs + (long)disks.DurationMs;
        foreach (string host in command.Hosts)
        {
            draft.DiskAllowances =
                disks.Count == 0
                    ? draft.DiskAllowances.Without(host)
                    : draft.DiskAllowances.With(new DiskAllowance(host, disks.Count, untilMs));
        }

        string hosts = Volumes.CatalogView.FormatList(command.Hosts, command.Hosts.Count);
        if (disks.Count == 0)
        {
            return $"{hosts} may not add disks";
        }

        double hours = TimeSpan.FromMilliseconds(disks.DurationMs).TotalHours;
        return string.Create(
            CultureInfo.InvariantCulture,
            $"{hosts} may add {disks.Count} disk(s) within {hours:0.##}h"
        );
    }
}
