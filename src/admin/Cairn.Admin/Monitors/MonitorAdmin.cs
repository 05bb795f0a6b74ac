using System.Net;
using Cairn.Admin.Osds;
using Cairn.Admin.Status;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Monitors;

/// <summary>
/// Manages the monitor quorum. Monitors are named "a" or "mon.a". Daemons and clients learn of changes automatically.
/// </summary>
public sealed class MonitorAdmin
{
    /// <summary>The port of a monitor whose address has none.</summary>
    public const int DefaultPort = 3300;

    private const string NamePrefix = "mon.";

    private readonly MonitorConnection _monitors;

    internal MonitorAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Gets the quorum and its leader. Without a leader no monitor knows the state of the others, so each is probed.
    /// </summary>
    public async Task<QuorumStatus> GetQuorumAsync(CancellationToken cancellationToken = default)
    {
        MonStatReply reply = await _monitors.GetMonStatAsync(cancellationToken);
        QuorumStatus quorum = QuorumStatus.From(reply);
        if (quorum.Leader.Length > 0)
        {
            return quorum;
        }

        QuorumProbeResult probe = await _monitors.Quorum.ProbeAsync(cancellationToken);
        return quorum with
        {
            Monitors = [.. quorum.Monitors.Select(m => m with { Reachable = IsReachable(probe, m) })],
            Problem = probe.GetNoQuorumReason(),
            Remedies = HealthRemedy.From(probe.GetRemedies()),
        };
    }

    /// <summary>Allows a monitor to join. It becomes a member once it is running and has caught up.</summary>
    /// <param name="address">HOST or HOST:PORT.</param>
    /// <param name="raftAddress">The address for Raft traffic. If null, it is the next port.</param>
    /// <param name="isMove">Whether the monitor is already a member, and is moving to this address.</param>
    public Task<CommandOutcome> AddAsync(
        string name,
        string address,
        string? raftAddress = null,
        bool isMove = false,
        CancellationToken cancellationToken = default
    )
    {
        HostPort service = ParseAddress(address);
        HostPort raft = raftAddress is null ? service with { Port = service.Port + 1 } : ParseAddress(raftAddress);
        MonAdd add = new()
        {
            Name = ParseName(name),
            Address = $"{service}",
            RaftAddress = $"{raft}",
            IsMove = isMove,
        };
        return _monitors.ApplyAsync(new() { MonAdd = add }, cancellationToken);
    }

    /// <summary>Removes a monitor, whose daemon then exits.</summary>
    /// <exception cref="AdminException">The remaining monitors would have no quorum.</exception>
    public Task<CommandOutcome> RemoveAsync(string name, CancellationToken cancellationToken = default)
    {
        // The name is validated here, because a join token that was pasted by mistake must not reach a log.
        string id = ParseName(name);
        if (!EntityName.TryParse(NamePrefix + id, out _))
        {
            throw new AdminException(ErrorCode.InvalidName, "invalid monitor name; see 'cairn mon stat'");
        }

        return _monitors.ApplyAsync(new() { MonRemove = new() { Name = id } }, cancellationToken);
    }

    /// <summary>
    /// Checks whether monitors, given by name or by host, can be stopped at the same time without losing quorum.
    /// </summary>
    public Task<SafetyCheck> CheckOkToStopAsync(
        IEnumerable<string> names,
        CancellationToken cancellationToken = default
    )
    {
        SafetyRequest request = new() { Monitors = { names.Select(ParseName) } };
        return SafetyCheck.RunAsync(_monitors, request, cancellationToken);
    }

    /// <summary>Backs up the monitors' state.</summary>
    /// <param name="path">
    /// A file to write the backup to, or null. An existing file is replaced only when the backup is complete.
    /// </param>
    public async Task<MonitorBackup> BackUpAsync(string? path = null, CancellationToken cancellationToken = default)
    {
        if (path is not null)
        {
            MonitorBackupFile.ValidateDestination(path);
        }

        BackupReply reply = await _monitors.CallAsync(
            static (m, call) => m.BackupAsync(new(), call),
            cancellationToken
        );
        if (path is not null)
        {
            await MonitorBackupFile.WriteAsync(Path.GetFullPath(path), reply.File.Memory, cancellationToken);
        }

        foreach (string owner in reply.OmittedServiceKeys)
        {
            _monitors.Notify(
                $"the backup lacks the key of {owner}, without which that service's secrets are lost; "
                    + "back up as client.admin, or run 'cairn encryption recovery-key create FILE' first"
            );
        }

        return new MonitorBackup(reply.Epoch, reply.File.Memory, IsComplete: reply.OmittedServiceKeys.Count == 0);
    }

    /// <summary>Converts both "mon.a" and "a" to "a".</summary>
    internal static string ParseName(string text) =>
        text.StartsWith(NamePrefix, StringComparison.Ordinal) ? text[NamePrefix.Length..] : text;

    private static bool IsReachable(QuorumProbeResult probe, MonitorStatus monitor) =>
        probe.Monitors.Any(p => p.IsReachable && (p.Name == monitor.Name || p.Address == monitor.Address));

    private static HostPort ParseAddress(string text)
    {
        bool isParsed =
            HostPort.TryParse(text, out HostPort address) || HostPort.TryParse($"{text}:{DefaultPort}", out address);
        if (!isParsed || IsMalformedIPv4(address.Host))
        {
            throw new AdminException(
                ErrorCode.Usage,
                $"invalid address '{text}': expected HOST or HOST:PORT, with an IPv6 address in brackets"
            );
        }

        return address;
    }

    /// <summary>
    /// Detects a malformed IPv4 address. A host name never consists only of digits and dots, but 999.1.1.1 would
    /// otherwise be accepted as one, and 10.0.1 would be parsed as 10.0.0.1.
    /// </summary>
    private static bool IsMalformedIPv4(string host)
    {
        bool isNumeric = host.All(static c => c == '.' || char.IsAsciiDigit(c));
        if (!isNumeric)
        {
            return false;
        }

        return !IPAddress.TryParse(host, out IPAddress? ip) || ip.ToString() != host;
    }
}
