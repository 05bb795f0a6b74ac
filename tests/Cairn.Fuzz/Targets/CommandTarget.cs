using Cairn.Common;
using Cairn.Fuzz.Inputs;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Invariants;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// A few commands of clients and requests of daemons, for the monitors of a populated cluster. They are authorized,
/// checked and applied. The resulting state keeps its invariants, can be saved and loaded, and has a health report.
/// </summary>
internal sealed class CommandTarget : FuzzTarget
{
    private const int MaxChanges = 4;

    /// <summary>
    /// Each is asked for permission, because authorization reads fields that nothing has validated yet.
    /// </summary>
    private static readonly string[] Capabilities =
    [
        "allow rx",
        "profile gateway user=client.*",
        "profile operator",
        "profile osd-host",
        "profile pool-owner pool=vms",
        "profile volume-host",
        "profile volume-host-issuer user=client.*",
        "profile volumes pool=vms",
    ];

    public override string Name => "commands";

    public override string[] KeywordNamespaces => ["Cairn.Monitor.State.Commands", "Cairn.Maps"];

    /// <summary>A valid command can create a pool with many PGs, which are then all mapped.</summary>
    protected override long MaxAllocatedBytes => 256 << 20;

    /// <summary>Returns the last recorded change of each kind that succeeds.</summary>
    public override IEnumerable<byte[]> CreateSeeds()
    {
        HashSet<string> kinds = [];
        foreach ((int position, RecordedStep step) in RecordedLog.Steps.Index().Reverse())
        {
            Change change = step.Entry.Changes[0].Clone();
            if (!IsFromPeer(change) || kinds.Contains(GetKind(change)))
            {
                continue;
            }

            string entity = change.Sender?.Entity ?? "";
            change.Sender = null;
            change.Command?.Id = ByteString.Empty;
            change.Command?.Session = null;
            byte[] seed = new InputWriter().AddUInt16(position).AddText(entity).AddMessage(change).ToArray();
            if (Parse(new InputReader(seed)))
            {
                kinds.Add(GetKind(change));
                yield return seed;
            }
        }
    }

    protected override void Prepare() => _ = RecordedLog.Steps;

    protected override bool Parse(InputReader input)
    {
        RecordedStep step = RecordedLog.ReadStep(input);
        string entity = input.ReadText();
        if (!step.Before.Map!.Auth.ContainsKey(entity))
        {
            entity = ClientCaps.Administrator;
        }

        MonitorState state = step.Before;
        bool isAccepted = false;
        for (int i = 0; i < MaxChanges && !input.IsAtEnd; i++)
        {
            Change received = input.ReadMessage<Change>();
            Change? change = Admit(state, entity, received, sequence: i);
            if (change is null)
            {
                continue;
            }

            AppliedEntry applied = Apply(state, step.Entry, change);
            isAccepted |= applied.Results[0].Status == CommandStatus.Ok;
            state = applied.State;
        }

        if (isAccepted)
        {
            CheckIsUsable(state);
        }

        return isAccepted;
    }

    /// <summary>The other kinds of change are created by the leader itself.</summary>
    private static bool IsFromPeer(Change change) =>
        change.KindCase
            is Change.KindOneofCase.Command
                or Change.KindOneofCase.OsdBooted
                or Change.KindOneofCase.OsdAlive
                or Change.KindOneofCase.PgTemp
                or Change.KindOneofCase.ServiceStarted;

    private static string GetKind(Change change)
    {
        Command? command = change.Command;
        string subcommand = $"{command?.Volume?.ActionCase}{command?.Operation?.ActionCase}";
        return $"{change.KindCase} {command?.ActionCase} {subcommand}";
    }

    /// <summary>Does what the leader does with a request before it enters the log.</summary>
    /// <returns>The change for the log, or null if the request is refused or is only a query.</returns>
    private static Change? Admit(MonitorState state, string entity, Change received, int sequence)
    {
        if (!IsFromPeer(received))
        {
            return null;
        }

        received.Sender = null;
        received.ClearCheckedRevision();
        if (received.ServiceStarted is not null)
        {
            return new Change { ServiceStarted = ServicePolicy.Identify(entity, received.ServiceStarted) };
        }

        Command? command = received.Command;
        if (command is null)
        {
            return received;
        }

        command.Id = WireGuid.Write(new Guid(sequence, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10));
        command.Session ??= new CommandSession { Id = command.Id, Stamp = state.Sessions.Stamp };
        if (!Authorize(state, entity, command))
        {
            return null;
        }

        if (IsQuery(command))
        {
            Answer(state, entity, command);
            return null;
        }

        bool hasPreview = CommandPreviewer.Supports(command);
        bool isDestructive = SafetyPolicy.IsForced(command) is not null;
        received.Sender = new Sender { Entity = entity, CommandLine = CommandFormatter.Format(command, state) };
        if (!hasPreview && !isDestructive)
        {
            return received;
        }

        ClusterObservation seen = ObserveWithoutReports(state.Map!);
        if (hasPreview)
        {
            CommandPreviewer.Preview(state, command, seen);
        }

        ChangeResult? refusal = SafetyPolicy.Check(state, received, seen);
        return refusal is null ? received : null;
    }

    /// <summary>Returns what a leader knows before any OSD has reported to it. That includes a view of every PG.</summary>
    private static ClusterObservation ObserveWithoutReports(OsdMap map)
    {
        ClusterMapping mapping = ClusterMapping.Compute(map, previous: null);
        PgView[] pgs = new ClusterStats().GetPgViews(mapping, nowMs: 0, staleAfterMs: 0);
        return new ClusterObservation(pgs, Osds: [], Monitors: []);
    }

    private static bool Authorize(MonitorState state, string entity, Command command)
    {
        foreach (string capabilities in Capabilities)
        {
            Principal host = new(EntityName.Client("host0"), new ClientCaps(capabilities, ""));
            CommandPolicy.GetDenial(state, host, command);
        }

        Principal sender = Principal.Find(state.Map, EntityName.Parse(entity));
        return CommandPolicy.GetDenial(state, sender, command) is null;
    }

    private static bool IsQuery(Command command)
    {
        if (command.Volume is not null)
        {
            return VolumeService.IsQuery(command.Volume);
        }

        return command.Operation is not null && OperationTracker.IsQuery(command.Operation);
    }

    private static void Answer(MonitorState state, string entity, Command query)
    {
        if (query.Volume is not null)
        {
            VolumeService.CheckHistory(state, query.Volume);
            new VolumeService().Answer(state, entity, query.Volume, nowMs: 0);
        }
        else
        {
            new OperationTracker().Answer(state, entity, query.Operation, nowMs: 0);
        }
    }

    /// <param name="recorded">The entry whose time, limits and feature level are used.</param>
    private static AppliedEntry Apply(MonitorState state, LogEntry recorded, Change change)
    {
        LogEntry entry = recorded.Clone();
        entry.Changes.Clear();
        entry.Changes.Add(change);

        AppliedEntry applied = state.Apply(entry);
        StateInvariants.Check(state, applied.State);
        if (change.Command?.Volume is not null)
        {
            VolumeService.Complete(
                applied.State,
                change.Sender.Entity,
                change.Command.Volume,
                applied.Results[0].ToWire()
            );
        }

        if (applied.State.Epoch != state.Epoch)
        {
            MapTarget.CheckIsUsable(applied.State.Map!);
            MapTarget.CheckIncremental(state.Map!, applied.State.Map!);
        }

        return applied;
    }

    private static void CheckIsUsable(MonitorState state)
    {
        // The history is by far the largest part of the state, and each of its new maps has already been checked.
        MonitorState recent = state with { History = MapHistory.Create(state.Map!) };
        byte[] saved = MonitorStateCodec.Encode(recent);
        byte[] savedAgain = MonitorStateCodec.Encode(MonitorStateCodec.Decode(saved));
        RequireSameEncoding("the state", saved, savedAgain);

        HealthInput health = new(
            state,
            state.Map!,
            Pgs: [],
            new ClusterStats(),
            ["a"],
            ["a"],
            DefaultPoolSize: 3,
            LeaderForMs: 60_000
        )
        {
            NowUnixMs = state.StampUnixMs,
            IncludesRemedies = true,
        };
        HealthEvaluator.Evaluate(health);
    }
}
