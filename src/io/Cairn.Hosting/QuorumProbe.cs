using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Hosting;

/// <summary>
/// Probes each monitor to see whether it is running and knows of a leader. When all other requests fail, the result
/// shows which monitors to start.
/// </summary>
public static class QuorumProbe
{
    /// <summary>
    /// Probes the monitors, and returns when all have replied or the timeout expires. It can take twice as long if a
    /// monitor reports peers that were not in the list.
    /// </summary>
    /// <param name="monitors">The initial addresses, which may be out of date.</param>
    public static async Task<QuorumProbeResult> ProbeAsync(
        IReadOnlyList<HostPort> monitors,
        EntityIdentity identity,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        MonitorProbeResult[] probed = await ProbeAllAsync(monitors).ConfigureAwait(false);
        (string Address, string Name)[] known =
        [
            .. probed.SelectMany(static m => m.KnownMonitors).DistinctBy(static k => k.Name),
        ];
        if (known.Length == 0)
        {
            return new QuorumProbeResult(probed);
        }

        MonitorProbeResult[] others = await ProbeAllAsync(
                known.Select(static k => k.Address).Except(probed.Select(static m => m.Address)).Select(HostPort.Parse)
            )
            .ConfigureAwait(false);
        // The name of an unreachable monitor is taken from the other monitors' replies.
        return new QuorumProbeResult([
            .. known.Select(k =>
                probed.Concat(others).First(m => m.Address == k.Address) with
                {
                    Name = k.Name,
                    OtherAddress = probed.FirstOrDefault(m => m.Name == k.Name && m.Address != k.Address)?.Address,
                }
            ),
        ]);

        Task<MonitorProbeResult[]> ProbeAllAsync(IEnumerable<HostPort> all) =>
            Task.WhenAll(
                all.Select(m => ProbeAsync(m, identity, timeout, identity.Time.GetDeadline(timeout), cancellationToken))
            );
    }

    private static async Task<MonitorProbeResult> ProbeAsync(
        HostPort monitor,
        EntityIdentity identity,
        TimeSpan timeout,
        DateTime deadline,
        CancellationToken cancellationToken
    )
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(monitor, identity, EntityType.Monitor, timeout);
        var client = new MonitorService.MonitorServiceClient(channel);
        MonitorProbeResult result = new(monitor.ToString());
        try
        {
            ProbeReply probe = await client
                .ProbeAsync(new ProbeRequest(), deadline: deadline, cancellationToken: cancellationToken)
                .ConfigureAwait(false);
            result = result with { Name = probe.Name, IsReachable = true, HasLeader = probe.HasLeader };
            MonStatReply stat = await client
                .MonStatAsync(new MonStatRequest(), deadline: deadline, cancellationToken: cancellationToken)
                .ConfigureAwait(false);
            return result with
            {
                KnownMonitors =
                [
                    .. stat.Monitors.Where(static m => !m.Joining).Select(static m => (m.Address, m.Name)),
                ],
            };
        }
        catch (RpcException e)
        {
            return result with
            {
                Problem = e.StatusCode == StatusCode.DeadlineExceeded ? "" : RpcFailureClassifier.GetReason(e),
            };
        }
    }
}

/// <summary>The result of probing one monitor.</summary>
/// <param name="Address">The address that was probed.</param>
public sealed record MonitorProbeResult(string Address)
{
    /// <summary>The monitor's name, or an empty string if it is unknown.</summary>
    public string Name { get; init; } = "";

    public bool IsReachable { get; init; }

    public bool HasLeader { get; init; }

    /// <summary>The reason why the monitor is unreachable, or an empty string if the probe timed out.</summary>
    public string Problem { get; init; } = "";

    /// <summary>Another address at which this monitor answered, or null.</summary>
    public string? OtherAddress { get; init; }

    /// <summary>All monitors known to this monitor.</summary>
    internal IReadOnlyList<(string Address, string Name)> KnownMonitors { get; init; } = [];

    public override string ToString() => Name.Length == 0 ? Address : $"mon.{Name}";
}

/// <summary>The results of probing all monitors.</summary>
public sealed record QuorumProbeResult(IReadOnlyList<MonitorProbeResult> Monitors)
{
    public const string ChangedAddressesAdvice =
        "if the monitors' addresses have changed, see \"Change the addresses of all hosts\" in operations.md";

    /// <summary>
    /// Explains why there is no quorum, such as "no quorum: mon.a is running; no response from mon.b (10.0.0.2:3300,
    /// Connection refused)".
    /// </summary>
    /// <returns>The explanation, or null if a monitor knows, or may know, of a leader.</returns>
    public string? GetNoQuorumReason()
    {
        MonitorProbeResult[] reachable = [.. Monitors.Where(static m => m.IsReachable)];
        MonitorProbeResult[] unreachable = [.. Monitors.Where(static m => !m.IsReachable)];
        int missing = (Monitors.Count / 2) + 1 - reachable.Length;
        if (reachable.Any(static m => m.HasLeader))
        {
            return null;
        }

        if (
            reachable.Length == 0
            && unreachable.FirstOrDefault(static m => m.Problem == RpcFailureClassifier.NotTrusted) is { } untrusted
        )
        {
            return $"the monitor at {untrusted.Address} is running, but {RpcFailureClassifier.NotTrusted}; check that this host's clock is "
                + "correct and that it has the cluster's ca.crt. If the CA has been rotated, rejoin with a token from 'cairn auth token'";
        }

        if (unreachable.FirstOrDefault(static m => m.OtherAddress is not null) is { } moved)
        {
            return $"no quorum: {moved} is running at {moved.OtherAddress}, but the monitor map lists it at {moved.Address}; "
                + ChangedAddressesAdvice;
        }

        if (reachable.Length == 0)
        {
            // The addresses may be outdated, so nothing is known about the quorum.
            return $"none of the monitors in mon_host answers: {string.Join(", ", unreachable.Select(FormatUnreachableMonitor))}; "
                + "start them, or update mon_host in the configuration file if they were replaced or moved";
        }

        string reachableText =
            $"{string.Join(", ", reachable.AsEnumerable())} {(reachable.Length == 1 ? "is running" : "are running")}; ";
        if (unreachable.Length == 0)
        {
            return $"no quorum: {reachableText}there is no leader because an election is in progress or the monitors cannot reach "
                + "each other";
        }

        string advice =
            missing <= 0 ? ""
            : missing < unreachable.Length ? $"; start {(missing == 1 ? "one" : missing)} of them"
            : missing == 1 ? "; start it"
            : "; start them";
        return $"no quorum: {reachableText}no response from {string.Join(", ", unreachable.Select(FormatUnreachableMonitor))}{advice}";
    }

    private static string FormatUnreachableMonitor(MonitorProbeResult unreachable)
    {
        string reason = unreachable.Problem.Length > 0 ? unreachable.Problem : "timed out";
        return unreachable.Name.Length > 0
            ? $"{unreachable} ({unreachable.Address}, {reason})"
            : $"{unreachable} ({reason})";
    }
}
