using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps.Stats;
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
        MonitorProbeResult[] firstRound = await ProbeAllAsync(monitors, identity, timeout, cancellationToken)
            .ConfigureAwait(false);

        // Each monitor that replies lists the cluster's members. Without such a list, the first round is the result.
        KnownMonitor[] members = [.. firstRound.SelectMany(static m => m.KnownMonitors).DistinctBy(static m => m.Name)];
        if (members.Length == 0)
        {
            return new QuorumProbeResult(firstRound);
        }

        // The replies may list monitors at addresses that have not been probed yet.
        IEnumerable<HostPort> remaining = GetUnprobedAddresses(members, firstRound);
        MonitorProbeResult[] secondRound = await ProbeAllAsync(remaining, identity, timeout, cancellationToken)
            .ConfigureAwait(false);

        return new QuorumProbeResult([.. members.Select(member => GetMemberResult(member, firstRound, secondRound))]);
    }

    private static IEnumerable<HostPort> GetUnprobedAddresses(KnownMonitor[] members, MonitorProbeResult[] probed)
    {
        IEnumerable<string> memberAddresses = members.Select(static m => m.Address);
        IEnumerable<string> probedAddresses = probed.Select(static m => m.Address);
        return memberAddresses.Except(probedAddresses).Select(HostPort.Parse);
    }

    /// <summary>Returns the result of the probe at the address that the monitor map lists for a member.</summary>
    private static MonitorProbeResult GetMemberResult(
        KnownMonitor member,
        MonitorProbeResult[] firstRound,
        MonitorProbeResult[] secondRound
    )
    {
        MonitorProbeResult atListedAddress = firstRound.Concat(secondRound).First(m => m.Address == member.Address);
        MonitorProbeResult? atOtherAddress = firstRound.FirstOrDefault(m =>
            m.Name == member.Name && m.Address != member.Address
        );

        // The name of an unreachable monitor is taken from the other monitors' replies.
        return atListedAddress with
        {
            Name = member.Name,
            OtherAddress = atOtherAddress?.Address,
        };
    }

    private static Task<MonitorProbeResult[]> ProbeAllAsync(
        IEnumerable<HostPort> monitors,
        EntityIdentity identity,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        List<Task<MonitorProbeResult>> probes = [];
        foreach (HostPort monitor in monitors)
        {
            DateTime deadline = identity.Time.GetDeadline(timeout);
            probes.Add(ProbeOneAsync(monitor, identity, timeout, deadline, cancellationToken));
        }

        return Task.WhenAll(probes);
    }

    /// <summary>
    /// Asks one monitor for its state, and then for the members that it knows. If a call fails, the result has the
    /// problem, along with what was learned before it.
    /// </summary>
    private static async Task<MonitorProbeResult> ProbeOneAsync(
        HostPort monitor,
        EntityIdentity identity,
        TimeSpan connectTimeout,
        DateTime deadline,
        CancellationToken cancellationToken
    )
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(monitor, identity, EntityType.Monitor, connectTimeout);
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
            IEnumerable<KnownMonitor> members = stat
                .Monitors.Where(static m => !m.Joining)
                .Select(static m => new KnownMonitor(m.Address, m.Name));
            return result with { KnownMonitors = [.. members] };
        }
        catch (RpcException e)
        {
            // An empty problem is reported as a timeout.
            string problem = e.StatusCode == StatusCode.DeadlineExceeded ? "" : RpcFailureClassifier.GetReason(e);
            return result with { Problem = problem };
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
    internal IReadOnlyList<KnownMonitor> KnownMonitors { get; init; } = [];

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
        if (reachable.Any(static m => m.HasLeader))
        {
            return null;
        }

        return ExplainMisconfiguration(reachable, unreachable) ?? ExplainMissingQuorum(reachable, unreachable);
    }

    /// <summary>
    /// Returns the remedies for a missing quorum, safest first. There are none if the monitors are misconfigured, for
    /// which the reason itself has the advice.
    /// </summary>
    public Remedy[] GetRemedies()
    {
        MonitorProbeResult[] reachable = [.. Monitors.Where(static m => m.IsReachable)];
        MonitorProbeResult[] unreachable = [.. Monitors.Where(static m => !m.IsReachable)];
        if (reachable.Any(static m => m.HasLeader) || ExplainMisconfiguration(reachable, unreachable) is not null)
        {
            return [];
        }

        return QuorumRemedies.For(GetNames(reachable), GetNames(unreachable));
    }

    private static string[] GetNames(MonitorProbeResult[] monitors) =>
        [.. monitors.Select(static m => m.Name.Length > 0 ? m.Name : "NAME")];

    /// <summary>
    /// Explains a monitor that is running but cannot be used, for which starting it would be the wrong advice. Returns
    /// null if there is none.
    /// </summary>
    private static string? ExplainMisconfiguration(MonitorProbeResult[] reachable, MonitorProbeResult[] unreachable)
    {
        MonitorProbeResult? untrusted = unreachable.FirstOrDefault(static m =>
            m.Problem == RpcFailureClassifier.NotTrusted
        );
        if (reachable.Length == 0 && untrusted is not null)
        {
            return $"the monitor at {untrusted.Address} is running, but {RpcFailureClassifier.NotTrusted}; "
                + "check that this host's clock is correct and that it has the cluster's ca.crt. "
                + "If the CA has been rotated, rejoin with a token from 'cairn auth token'";
        }

        MonitorProbeResult? moved = unreachable.FirstOrDefault(static m => m.OtherAddress is not null);
        if (moved is not null)
        {
            return $"no quorum: {moved} is running at {moved.OtherAddress}, "
                + $"but the monitor map lists it at {moved.Address}; {ChangedAddressesAdvice}";
        }

        return null;
    }

    /// <summary>Lists the monitors that are running and those that do not respond, with advice on what to do.</summary>
    private string ExplainMissingQuorum(MonitorProbeResult[] reachable, MonitorProbeResult[] unreachable)
    {
        string unreachableList = string.Join(", ", unreachable.Select(FormatUnreachableMonitor));
        if (reachable.Length == 0)
        {
            // The addresses may be outdated, so nothing is known about the quorum.
            return $"none of the monitors in mon_host answers: {unreachableList}; "
                + "start them, or update mon_host in the configuration file if they were replaced or moved";
        }

        string reachableList = string.Join(", ", reachable.AsEnumerable());
        string running = reachable.Length == 1 ? $"{reachableList} is running" : $"{reachableList} are running";
        if (unreachable.Length == 0)
        {
            return $"no quorum: {running}; there is no leader because an election is in progress "
                + "or the monitors cannot reach each other";
        }

        int quorumSize = (Monitors.Count / 2) + 1;
        string advice = GetStartAdvice(quorumSize - reachable.Length, unreachable.Length);
        return $"no quorum: {running}; no response from {unreachableList}{advice}";
    }

    /// <summary>Returns a suffix that says how many of the unreachable monitors must be started for a quorum.</summary>
    private static string GetStartAdvice(int missingForQuorum, int unreachableCount)
    {
        if (missingForQuorum <= 0)
        {
            return "";
        }

        if (missingForQuorum < unreachableCount)
        {
            return missingForQuorum == 1 ? "; start one of them" : $"; start {missingForQuorum} of them";
        }

        return missingForQuorum == 1 ? "; start it" : "; start them";
    }

    private static string FormatUnreachableMonitor(MonitorProbeResult unreachable)
    {
        string reason = unreachable.Problem.Length > 0 ? unreachable.Problem : "timed out";
        return unreachable.Name.Length > 0
            ? $"{unreachable} ({unreachable.Address}, {reason})"
            : $"{unreachable} ({reason})";
    }
}
