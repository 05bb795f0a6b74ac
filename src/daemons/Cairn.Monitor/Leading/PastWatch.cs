using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Wire;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leading;

/// <summary>
/// Checks that the leader's history is the cluster's, because its disk may have been restored from an older copy. OSDs name their newest
/// map in their reports. The leader also asks some of them before its first change after a start.
/// </summary>
internal sealed class PastWatch(
    RaftNode node, StateFeed feed, EntityIdentity identity, CurrentSettings settings, TimeProvider time, ILogger logger)
{
    /// <summary>Enough that one of them knows the newest map.</summary>
    private const int AskedMax = 7;

    /// <summary>
    /// OSDs that started together with this monitor may not be listening yet. It waits no longer, because they may be dead.
    /// </summary>
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(3);

    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    private readonly Lock _gate = new();
    private readonly PastWitnesses _witnesses = new();
    private readonly Reminder _told = new();
    private Task? _asked;

    private long NowMs => (long)time.GetElapsedTime(0).TotalMilliseconds;

    /// <summary>What OSDs know and the monitors don't; null: nothing.</summary>
    public LostPast? Lost
    {
        get
        {
            lock (_gate)
            {
                return feed.State.Map is { } map ? _witnesses.Judge(map, settings.Current.Liveness.ReporterSubtreeType, NowMs) : null;
            }
        }
    }

    /// <inheritdoc cref="PastWitnesses.Witnessed"/>
    public MapPoint? Witnessed
    {
        get
        {
            lock (_gate)
            {
                return _witnesses.Witnessed;
            }
        }
    }

    /// <summary>Records which map an OSD has.</summary>
    /// <exception cref="NotLeadingException">This monitor can't tell whether it knows the map.</exception>
    public async ValueTask HearAsync(OsdId osd, MapPoint? newest, CancellationToken cancellationToken)
    {
        if (newest is not { } told)
        {
            return; // The OSD runs an older version.
        }

        if (PastWitnesses.IsUnknown(feed.State, told))
        {
            // The map may be committed but not yet applied here, or another monitor may lead by now.
            await node.ConfirmLeadAsync(cancellationToken);
        }

        lock (_gate)
        {
            _witnesses.Hear(feed.State, osd, told, NowMs);
        }
    }

    /// <summary>Why the leader must not change anything; null: it may.</summary>
    public async ValueTask<string?> ObjectionAsync(CancellationToken cancellationToken)
    {
        Task asked;
        lock (_gate)
        {
            asked = _asked ??= AskAsync();
        }

        await asked.WaitAsync(cancellationToken);
        if (Lost is not { IsBelieved: true } lost)
        {
            return null;
        }

        if (_told.IsDue(time))
        {
            MonitorLog.PastLost(logger, lost.Objection);
        }

        return lost.Objection;
    }

    /// <inheritdoc cref="LostPast.IsGivenUpBy"/>
    public bool IsGivenUpBy(Change change) => Lost?.IsGivenUpBy(change) == true;

    /// <summary>Returns when at least half of the OSDs asked have named their map, here or in a report, or when the time is up.</summary>
    private async Task AskAsync()
    {
        OsdId[] up = feed.State.Map is { } map
            ? [.. Enumerable.Range(0, map.Osds.Length).Select(static i => new OsdId(i)).Where(map.IsUp)]
            : [];
        OsdId[] asked = [.. up.Where((_, i) => i % ((up.Length + AskedMax - 1) / AskedMax) == 0)];
        using CancellationTokenSource enough = new(Patience, time);
        Task[] inquiries = [.. asked.Select(osd => AskAsync(osd, HostPort.Parse(feed.State.Map!.Osd(osd)!.AdminAddress), enough.Token))];
        while (CountHeard(asked) * 2 < asked.Length && !enough.IsCancellationRequested)
        {
            await Task.WhenAny(Task.Delay(Pause, time, enough.Token));
        }

        await enough.CancelAsync();
        await Task.WhenAll(inquiries);
    }

    private int CountHeard(OsdId[] osds)
    {
        lock (_gate)
        {
            return osds.Count(_witnesses.HasHeard);
        }
    }

    private async Task AskAsync(OsdId osd, HostPort address, CancellationToken enough)
    {
        using GrpcChannel channel = GrpcChannels.Create(address, identity, EntityType.Osd);
        var client = new OsdAdmin.OsdAdminClient(channel);
        while (!enough.IsCancellationRequested)
        {
            try
            {
                GetNewestMapReply reply =
                    await client.GetNewestMapAsync(new GetNewestMapRequest { NameOnly = true }, cancellationToken: enough);
                await HearAsync(osd, new MapPoint(new Epoch(reply.Epoch), reply.Digest), enough);
                return;
            }
            catch (RpcException e) when (e.StatusCode == StatusCode.Unimplemented)
            {
                await HearAsync(osd, new MapPoint(Epoch.None, 0), enough); // An older version will never answer this.
                return;
            }
            catch (Exception e) when (e is RpcException or NotLeadingException or OperationCanceledException)
            {
                // It doesn't run, or doesn't listen yet.
                await Task.WhenAny(Task.Delay(Pause, time, enough));
            }
        }
    }
}
