using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Hosting;

/// <summary>Asks each monitor whether it runs and knows a leader. When nothing else is answered, this tells which ones to start.</summary>
public static class QuorumInquiry
{
    /// <summary>
    /// Returns when all have answered, or the time is up. It can take twice as long if a monitor names others than those asked.
    /// </summary>
    /// <param name="monitors">Where to begin. They may have moved since somebody wrote that down.</param>
    public static async Task<QuorumPresence> AskAsync(
        IReadOnlyList<HostPort> monitors, EntityIdentity identity, TimeSpan patience, CancellationToken cancellationToken)
    {
        MonitorPresence[] asked = await AskAllAsync(monitors).ConfigureAwait(false);
        (string Address, string Name)[] known = [.. asked.SelectMany(static m => m.Known).DistinctBy(static k => k.Name)];
        if (known.Length == 0)
        {
            return new QuorumPresence(asked);
        }

        MonitorPresence[] others = await AskAllAsync(
            known.Select(static k => k.Address).Except(asked.Select(static m => m.Address)).Select(HostPort.Parse)).ConfigureAwait(false);
        // A monitor that does not answer gets its name from the others.
        return new QuorumPresence([.. known.Select(k => asked.Concat(others).First(m => m.Address == k.Address) with { Name = k.Name })]);

        Task<MonitorPresence[]> AskAllAsync(IEnumerable<HostPort> all) =>
            Task.WhenAll(all.Select(m => AskAsync(m, identity, patience, identity.Time.GetDeadline(patience), cancellationToken)));
    }

    private static async Task<MonitorPresence> AskAsync(
        HostPort monitor, EntityIdentity identity, TimeSpan patience, DateTime deadline, CancellationToken cancellationToken)
    {
        using GrpcChannel channel = GrpcChannels.Create(monitor, identity, EntityType.Monitor, patience);
        var client = new MonitorService.MonitorServiceClient(channel);
        MonitorPresence presence = new(monitor.ToString());
        try
        {
            ProbeReply probe = await client
                .ProbeAsync(new ProbeRequest(), deadline: deadline, cancellationToken: cancellationToken).ConfigureAwait(false);
            presence = presence with { Name = probe.Name, Answers = true, KnowsLeader = probe.HasLeader };
            MonStatReply stat = await client
                .MonStatAsync(new MonStatRequest(), deadline: deadline, cancellationToken: cancellationToken).ConfigureAwait(false);
            return presence with { Known = [.. stat.Monitors.Where(static m => !m.Joining).Select(static m => (m.Address, m.Name))] };
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unimplemented && !presence.Answers)
        {
            return presence with { Answers = true, IsTooOldToTell = true };
        }
        catch (RpcException e)
        {
            return presence with { Problem = e.StatusCode == StatusCode.DeadlineExceeded ? "" : RpcFailures.ReasonOf(e) };
        }
    }
}

/// <summary>What asking one monitor found out.</summary>
/// <param name="Address">Where it was asked.</param>
public sealed record MonitorPresence(string Address)
{
    /// <summary>Empty: nobody said.</summary>
    public string Name { get; init; } = "";

    public bool Answers { get; init; }

    public bool KnowsLeader { get; init; }

    /// <summary>It runs a program that does not know the question. It may well be in a quorum.</summary>
    public bool IsTooOldToTell { get; init; }

    /// <summary>Why it does not answer; empty: it says nothing at all.</summary>
    public string Problem { get; init; } = "";

    /// <summary>All monitors, as this one knows them.</summary>
    internal IReadOnlyList<(string Address, string Name)> Known { get; init; } = [];

    public override string ToString() => Name.Length == 0 ? Address : $"mon.{Name}";
}

/// <summary>Which monitors answer.</summary>
public sealed record QuorumPresence(IReadOnlyList<MonitorPresence> Monitors)
{
    /// <summary>"no quorum: mon.a answers, no answer from mon.b (10.0.0.2:3300, Connection refused)".</summary>
    /// <returns>Null if a monitor knows a leader, or may know one.</returns>
    public string? WhyNone()
    {
        MonitorPresence[] present = [.. Monitors.Where(static m => m.Answers)];
        MonitorPresence[] silent = [.. Monitors.Where(static m => !m.Answers)];
        int lacking = (Monitors.Count / 2) + 1 - present.Length;
        if (present.Any(m => m.KnowsLeader || (m.IsTooOldToTell && lacking <= 0)))
        {
            return null;
        }

        if (present.Length == 0 && silent.FirstOrDefault(static m => m.Problem == RpcFailures.NotTrusted) is { } stranger)
        {
            return $"the monitor at {stranger.Address} runs, but {RpcFailures.NotTrusted}: check this host's clock, and that it has the "
                + "ca.crt of that cluster. If the CA was changed meanwhile, join again with a token ('cairn auth token')";
        }

        string there = present.Length == 0 ? ""
            : $"{string.Join(", ", present.AsEnumerable())} {(present.Length == 1 ? "answers" : "answer")}, ";
        if (silent.Length == 0)
        {
            return $"no quorum: {there}but know no leader: they elect one now, or can't reach each other";
        }

        string advice = lacking <= 0 ? ""
            : lacking < silent.Length ? $": start {(lacking == 1 ? "one" : lacking)} of them"
            : lacking == 1 ? ": start it" : ": start them";
        return $"no quorum: {there}no answer from {string.Join(", ", silent.Select(Describe))}{advice}";
    }

    private static string Describe(MonitorPresence silent)
    {
        string[] facts = [.. new[] { silent.Name.Length > 0 ? silent.Address : "", silent.Problem }.Where(static f => f.Length > 0)];
        return facts.Length == 0 ? silent.ToString() : $"{silent} ({string.Join(", ", facts)})";
    }
}
