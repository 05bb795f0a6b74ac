using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Rescue;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Monitor.Rescue;

/// <summary>Creates the folder of a monitor that replaces all others. None of them may be running.</summary>
internal sealed class MonitorRescue(CairnConfig config, RescueSources sources, TimeProvider time, TextWriter output)
{
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(2);

    private readonly MonitorSettings _settings = MonitorSettings.From(config);
    private readonly string _folder = Path.TrimEndingDirectorySeparator(Path.GetFullPath(config.GetText("mon_data")));

    /// <summary>Continues from what is left of a state that no monitor has any more.</summary>
    /// <param name="past">What is left, or <see cref="MonitorState.Empty"/> if nothing is.</param>
    public async Task RestoreAsync(MonitorState past, CancellationToken cancellationToken)
    {
        RequireOurs(past);
        using FolderLock? folder = Lock();
        StoppedMonitor there = folder is null
            ? StoppedMonitor.Nothing
            : await StoppedMonitor.ReadAsync(_folder, cancellationToken);
        if (there.State.Map is { } map)
        {
            throw new StartException(
                ErrorCode.StoreExists,
                $"mon.{_settings.Name} is not lost: {_folder} knows map {map.Epoch}. "
                + $"'cairn-mon promote --id {_settings.Name}' has it go on alone");
        }

        Succession succession = await FindAsync(past, cancellationToken);
        await MakeAsync(there, succession, cancellationToken);
    }

    /// <summary>Lets a monitor that still has its folder continue without the others.</summary>
    public async Task PromoteAsync(bool isConfirmed, CancellationToken cancellationToken)
    {
        using FolderLock folder = Lock()
            ?? throw new StartException(ErrorCode.StoreNotFound, $"there is no {_folder}: 'cairn-mon restore' and 'rebuild' make one");
        StoppedMonitor there = await StoppedMonitor.ReadAsync(_folder, cancellationToken);
        if (there.State.Map is null)
        {
            throw new StartException(
                ErrorCode.StoreNotFound,
                $"{_folder} knows no map: 'cairn-mon rebuild --id {_settings.Name}' makes it anew of what the OSDs know");
        }

        Succession succession = await FindAsync(there.State, cancellationToken);
        if (!isConfirmed)
        {
            throw new StartException(
                ErrorCode.ConfirmationRequired,
                $"mon.{_settings.Name} would go on alone from map {succession.Map.Epoch}. Changes that the others have acknowledged, and "
                + "neither it nor any OSD has seen, would be lost, and the others could never come back with what is on their disks. "
                + "Nothing was changed; to go on, add --yes-i-really-mean-it");
        }

        await MakeAsync(there, succession, cancellationToken);
    }

    private FolderLock? Lock()
    {
        if (!Directory.Exists(_folder))
        {
            return null;
        }

        if (Directory.EnumerateFileSystemEntries(_folder).Any())
        {
            MonitorDirectory.Check(_folder, _settings.Fsid, _settings.Name); // Never touch a folder that is not a monitor's.
        }

        return FolderLock.Take(_folder);
    }

    private void RequireOurs(MonitorState past)
    {
        if (past.Map is { } map && map.Fsid != _settings.Fsid)
        {
            throw new StartException(
                ErrorCode.WrongCluster, $"the backup is of cluster {map.Fsid}, the configuration of cluster {_settings.Fsid}");
        }
    }

    private async Task<Succession> FindAsync(MonitorState past, CancellationToken cancellationToken)
    {
        using EntityIdentity identity =
            EntityIdentity.Load(config.TlsDirectory, EntityName.Monitor(_settings.Name), _settings.DataDirectory, time);
        OsdSearch search = new(config, identity, sources.Skipped);
        if (!sources.MayGoWithout)
        {
            foreach (string file in sources.Files)
            {
                search.Add(file, await File.ReadAllBytesAsync(file, cancellationToken));
            }

            await search.AskAsync(sources.Osds.Select(static o => (o, AddressOf(o))), cancellationToken);
            await search.AskThisHostAsync(cancellationToken);
            OsdMap? known = search.Newest?.Newest;
            await search.AskAllOfAsync(known is null || known.Epoch < past.Epoch ? past.Map : known, cancellationToken);
        }

        search.Failures.ForEach(output.WriteLine);
        if (search.Newest is null && !(sources.MayGoWithout && past.Map is not null))
        {
            throw new StartException(ErrorCode.NotFound, NothingFound(past.Map));
        }

        Succession succession = Choose(past, search);
        await RequireOthersGoneAsync(identity, succession.Map, cancellationToken);
        Describe(succession, search);
        return succession;
    }

    private static HostPort AddressOf(string osd) =>
        HostPort.TryParse(osd, out HostPort address)
            ? address
            : throw new StartException(ErrorCode.InvalidArgument, $"--osd {osd}: expected HOST:PORT");

    private static Succession Choose(MonitorState past, OsdSearch search)
    {
        try
        {
            return Succession.Find(past, search.Newest, search.Found)!;
        }
        catch (ForeignMapException e)
        {
            throw new StartException(
                ErrorCode.HistoryDiverged,
                $"the OSDs went on by different monitors: {e.Message}. Choose whose data is right, and name the others by --skip: "
                + "they will have to be made anew");
        }
    }

    private static string NothingFound(OsdMap? past) =>
        "no OSD was found that could tell the newest map. Start some, name one by --osd HOST:PORT, "
        + "or give what 'cairn-osd store get-osdmap' writes of a stopped one by --map FILE"
        + (past is null ? "" : $". To go on from map {past.Epoch} of {DateTimeOffset.FromUnixTimeMilliseconds(past.ModifiedUnixMs):u} "
            + "all the same, add --without-osds: what was changed since is lost, and OSDs that have seen it will not obey");

    /// <summary>If another monitor still ran, the cluster would split in two, each half with some of the OSDs.</summary>
    private async Task RequireOthersGoneAsync(EntityIdentity identity, OsdMap map, CancellationToken cancellationToken)
    {
        IEnumerable<MonitorPeer> members = map.Monitors.Members.Select(MonitorPeer.Of).Concat(_settings.Members);
        foreach (MonitorPeer member in members.DistinctBy(static m => m.Address).Where(m => m.Name != _settings.Name))
        {
            using GrpcChannel channel = GrpcChannels.Create(member.Address, identity, EntityType.Monitor, ProbeTimeout);
            try
            {
                ProbeReply reply = await new MonitorService.MonitorServiceClient(channel).ProbeAsync(
                    new ProbeRequest(), deadline: time.GetDeadline(ProbeTimeout), cancellationToken: cancellationToken);
                if (reply.Epoch > 0)
                {
                    throw new StartException(
                        ErrorCode.MonitorRunning,
                        $"mon.{member.Name} runs at {member.Address}, and knows map e{reply.Epoch}: "
                            + (reply.HasLeader ? "the cluster has monitors" : "stop it first, or promote it instead"));
                }
            }
            catch (RpcException) when (!cancellationToken.IsCancellationRequested)
            {
                // That monitor does not answer, as required.
            }
        }
    }

    private void Describe(Succession succession, OsdSearch search)
    {
        foreach ((string where, MapPoint map) in search.Found)
        {
            output.WriteLine($"{where} knows map {map.Epoch}");
        }

        if (search.MissingOf(succession.Map).ToArray() is { Length: > 0 } missing)
        {
            output.WriteLine(
                $"no answer from {string.Join(", ", missing)}: should one have seen a newer map than {succession.Map.Epoch}, it will wait, "
                + "and 'cairn health' will say so");
        }

        if (succession.LeavesPast)
        {
            output.WriteLine("the OSDs went on by other monitors than this state's: the map is theirs, options and mutes are from here");
        }
    }

    private async Task MakeAsync(StoppedMonitor there, Succession succession, CancellationToken cancellationToken)
    {
        MonitorState state = succession.Make(_settings.Self.ToEntry());
        string? old = await there.ReplaceAsync(_folder, state, _settings.Name, time.GetUtcNow(), cancellationToken);
        Ownership.GiveToOwnerOfParent(_folder);
        output.WriteLine($"mon.{_settings.Name} goes on from map {succession.Map.Epoch}, as the only monitor: start it"
            + (old is null ? "" : $" (its old folder is {old})")
            + ". The others must not come back with what they have on their disks: remove their folders, and run cairn-bootstrap-mon");
    }
}
