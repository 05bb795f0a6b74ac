using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Balancing;
using Cairn.Objects;
using Cairn.Pg.Inputs;
using Cairn.Pg.Scrub;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Remedies;

/// <summary>
/// Turns the commands of remedies into the requests that <c>cairn</c> sends. The monitor checks and applies them with
/// the product's code.
/// </summary>
/// <param name="runUntil">Runs the cluster until a condition is true or a time in microseconds has passed.</param>
internal sealed class CommandInterpreter(SimCluster simCluster, Action<Func<bool>, long> runUntil)
{
    private const long ReplyTimeoutUs = 10_000_000;

    /// <summary>The time after which the administrator stops watching an operation, which continues by itself.</summary>
    private const long OperationTimeoutUs = 4_000_000;

    /// <summary>Longer than a scrub of these small PGs takes, unless it waits for them to become clean.</summary>
    private const long ScrubUs = 1_500_000;

    private readonly SimPgAdmin _pgs = new(simCluster);

    /// <summary>The objects without a good copy that commands have listed. The reader removes those it has handled.</summary>
    public List<ObjectId> UnrepairableObjects { get; } = [];

    /// <summary>The last command that the monitors have refused, until another one is submitted.</summary>
    public (Command Command, ErrorCode Code)? LastRefusal { get; private set; }

    private OsdMap Map => simCluster.Monitor.Map;

    /// <returns>Whether the command has succeeded.</returns>
    /// <exception cref="NotSupportedException">The simulator does not know the command.</exception>
    public bool Run(RemedyCommand command)
    {
        simCluster.Trace($"admin: cairn {string.Join(' ', RemedyFormatter.GetWords(command))}");
        var line = new CommandLine(command);
        switch (command.Name)
        {
            case "pg query" or "loss ls" or "pool ls" or "osd ok-to-stop":
                return true; // They only show information.
            case "pg list-inconsistent":
                ListInconsistent(line.GetPg(0));
                return true;
            case "wait clean":
                return true; // The administrator waits after every remedy.
            case "host add":
                return true; // It issues a token, which simulated hosts do not need.
            case "host allow-disks":
                return true; // Simulated hosts create their OSDs with the administrator's key, which needs no allowance.
            case "scrub":
                return Scrub(line);
            case "pg mark-unfound-lost":
                return GiveUpUnfound(line.GetPg(0), deletes: line[1] == "delete");
            case "osd balance":
                return Balance();
            case "pg move":
                return MovePg(line.GetPg(0), from: line.GetOsd(1), to: line.GetOsd(2));
            default:
                return Submit(command.Name, ToMonitorCommand(command.Name, line));
        }
    }

    /// <summary>Deep scrubs all PGs, as the OSDs do once a week.</summary>
    public void DeepScrubAll()
    {
        foreach (PgId pg in PlacementCache.ListPgs(Map))
        {
            _pgs.SendToPrimary(pg, new ScrubCommand(Deep: true, Repair: false));
        }
    }

    /// <inheritdoc cref="SimPgAdmin.ListUnfound"/>
    public ObjectId[] ListUnfound(PgId pg) => _pgs.ListUnfound(pg);

    private static Command ToMonitorCommand(string name, CommandLine line) =>
        name switch
        {
            "osd out" => SimCommands.MarkOut(line.Osd),
            "osd in" => SimCommands.MarkIn(line.Osd),
            "osd unset" => SimCommands.UnsetFlags(line[0]),
            "osd lost" => new()
            {
                OsdLost = new() { Osd = line.Osd.Value, Confirm = line.IsConfirmed },
            },
            "osd rm" => new()
            {
                OsdRemove = new() { Osd = line.Osd.Value, Confirm = line.IsConfirmed },
            },
            "osd replace" => new()
            {
                OperationStart = new()
                {
                    Kind = OperationKind.Replace,
                    Osds = { line.Osd.Value },
                    SkipDrain = line.Has("--now"),
                },
            },
            "osd crush reweight" => new()
            {
                CrushReweight = new() { Item = line[0], Weight = double.Parse(line[1], CultureInfo.InvariantCulture) },
            },
            "osd crush move" => new()
            {
                CrushMove = new() { Item = line[0], Location = { line.Values.Skip(1).Select(ParseLocation) } },
            },
            "osd set-ratios" => new() { SetFullRatios = new() { Full = line.GetNumber("--full") } },
            "loss accept" => new()
            {
                LossAccept = new()
                {
                    Pgs = { line.Values },
                    AllObjects = line.Has("--all-objects"),
                    Confirm = line.IsConfirmed,
                },
            },
            "loss ack" => new()
            {
                LossAcknowledge = new() { ThroughEpoch = uint.Parse(line[0], CultureInfo.InvariantCulture) },
            },
            "pool widen" => new() { PoolWiden = new() { Pools = { line.Values } } },
            "operation cancel" => new()
            {
                OperationCancel = new() { Id = ulong.Parse(line[0], CultureInfo.InvariantCulture) },
            },
            _ => throw new NotSupportedException($"the simulator cannot run 'cairn {name}'"),
        };

    private static CrushLocation ParseLocation(string pair)
    {
        string[] parts = pair.Split('=');
        return new CrushLocation { Type = parts[0], Name = parts[1] };
    }

    /// <summary>Submits a command, and waits for its result and for the operation that it starts, if any.</summary>
    private bool Submit(string name, Command command)
    {
        LastRefusal = null;
        ChangeResult? result = null;
        simCluster.Monitor.SubmitChecked(command, reply => result = reply);
        runUntil(() => result is not null, ReplyTimeoutUs);
        if (result is null)
        {
            throw new TimeoutException($"the monitor has not answered 'cairn {name}'");
        }

        simCluster.Trace($"admin: {result.Status}: {result.Message}");
        if (result.Status != CommandStatus.Ok)
        {
            simCluster.Coverage.Count("refused", $"{name}: {result.Code}");
            LastRefusal = result.Code is null ? null : (command, result.Code.Value);
            return false;
        }

        if (command.OperationStart is null)
        {
            return true;
        }

        runUntil(HasOperationEnded, OperationTimeoutUs);
        return HasOperationEnded();

        bool HasOperationEnded() => !simCluster.Monitor.State.Operations.Active.Any(o => o.Id == result.Operation);
    }

    private bool Balance()
    {
        BalancerPlan plan = UpmapBalancer.ComputePlan(Map, Map.Pools.Keys, maxMoves: 100, maxDeviation: 1);
        return plan.IsEmpty || Submit("osd balance", new Command { UpmapPlan = plan.ToCommand(Map) });
    }

    private bool MovePg(PgId pg, OsdId from, OsdId to)
    {
        PgMover mover = new(Map, pg);
        string? reason = mover.GetRefusalReason(from, to);
        if (reason is not null)
        {
            simCluster.Trace($"admin: Refused: {reason}");
            return false;
        }

        return Submit("pg move", new Command { UpmapPlan = mover.Plan(from, to).ToCommand(Map) });
    }

    /// <returns>False if a PG is still waiting for its scrub, in which case the real command would not have ended.</returns>
    private bool Scrub(CommandLine line)
    {
        Dictionary<PgId, long?> previousScrubs = [];
        bool repairs = line.Has("--repair");
        var scrub = new ScrubCommand(Deep: repairs || line.Has("--deep"), repairs);
        foreach (PgId pg in PlacementCache.ListPgs(Map))
        {
            IEnumerable<string> osds = simCluster.PlacementCache.Map(Map, pg).Acting.Select(static osd => $"{osd}");
            if (line.Values.Contains($"{pg}") || line.Values.Intersect(osds).Any())
            {
                previousScrubs[pg] = GetScrubTime(pg);
                _pgs.SendToPrimary(pg, scrub);
            }
        }

        runUntil(static () => false, ScrubUs);
        return previousScrubs.All(previous => GetScrubTime(previous.Key) > previous.Value);
    }

    private long? GetScrubTime(PgId pg) => _pgs.FindPrimary(pg)?.Group.Info.History.LastScrubUnixMs;

    private void ListInconsistent(PgId pg)
    {
        IEnumerable<InconsistentObject> inconsistent = _pgs.FindPrimary(pg)?.Group.Inconsistencies ?? [];
        UnrepairableObjects.AddRange(inconsistent.Where(static o => o.AuthoritativeOsd is null).Select(o => o.Object));
    }

    /// <summary>Records the unfound objects with the monitors, and then has the primary revert or delete them.</summary>
    private bool GiveUpUnfound(PgId pg, bool deletes)
    {
        ObjectId[] unfound = ListUnfound(pg);
        if (unfound.Length == 0)
        {
            return false;
        }

        if (!Submit("pg mark-unfound-lost", SimPgAdmin.CreateUnfoundRecord(pg, unfound, deletes)))
        {
            return false;
        }

        return _pgs.MarkUnfoundLost(pg, unfound.Length, deletes);
    }

    private sealed class CommandLine(RemedyCommand command)
    {
        /// <summary>The positional arguments.</summary>
        public string[] Values { get; } =
        [.. command.Arguments.Where(static a => a.Option.Length == 0).Select(static a => a.Value)];

        public OsdId Osd => GetOsd(0);

        public bool IsConfirmed => Has("--yes-i-really-mean-it");

        public string this[int index] => Values[index];

        public bool Has(string option) => command.Arguments.Any(argument => argument.Option == option);

        public double GetNumber(string option) =>
            double.Parse(command.Arguments.Single(a => a.Option == option).Value, CultureInfo.InvariantCulture);

        public OsdId GetOsd(int index) => new(int.Parse(Values[index]["osd.".Length..], CultureInfo.InvariantCulture));

        public PgId GetPg(int index) =>
            PgId.TryParse(Values[index], out PgId pg) ? pg : throw new FormatException($"invalid PG {Values[index]}");
    }
}
