using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Coverage;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Remedies;

/// <summary>
/// An administrator who knows nothing about Cairn, and takes the safest remedy that is possible and has not been tried
/// in the present situation. It reads only the typed parts of remedies, and sometimes makes a mistake.
/// </summary>
internal sealed class SimAdministrator(
    SimCluster simCluster,
    SeededRandom random,
    RemedyScenario scenario,
    Hardware hardware,
    RemedyChecker checker,
    CommandInterpreter commands,
    ObjectWriter writer,
    Action<Func<bool>, long> runUntil
)
{
    /// <summary>The probability of taking any remedy that does not lose data, instead of the safest one.</summary>
    private const double ImpatienceShare = 0.15;

    /// <summary>The time after which the administrator stops waiting for the objects that are being restored.</summary>
    private const long RestoreTimeoutUs = 2_000_000;

    private const long BootTimeoutUs = 5_000_000;
    private const long RepeatIntervalUs = 100_000;

    /// <summary>The delay of a starting OSD's messages. It is longer than the interval between the reports of a PG.</summary>
    private const long SlowStartUs = 1_500_000;

    private readonly HashSet<(string Situation, Remedy Remedy)> _tried = [];
    private readonly Dictionary<string, int> _timesTaken = [];

    /// <summary>The administrator's opinion about each condition that only a person can judge.</summary>
    private readonly Dictionary<string, bool> _opinions = [];

    /// <summary>The OSDs whose data the administrator has given up by mistake.</summary>
    private readonly List<SimOsd> _givenUp = [];

    private string _situation = "";

    /// <summary>The OSDs that peering does not wait for, although they are intact.</summary>
    public SimOsd[] WronglyLostOsds =>
        [.. _givenUp.Where(osd => simCluster.Monitor.Map.GetOsd(osd.Id) is { IsMarkedLost: true })];

    /// <summary>An incident can bring back an earlier situation, in which the same remedies are needed again.</summary>
    public void OnIncident() => _tried.Clear();

    /// <summary>Takes one remedy, or makes one mistake.</summary>
    /// <param name="situation">A description of the cluster, in which each remedy is tried only once.</param>
    /// <param name="isStable">Whether the cluster has stopped changing. Last resorts are taken only then.</param>
    /// <returns>The remedy, or null if there is nothing to do.</returns>
    public Remedy? Act(HealthReport report, string situation, bool isStable)
    {
        _situation = situation;
        Remedy[] offered = [.. ListRemedies(report).Distinct()];
        Remedy? mistake = random.NextBool(scenario.MistakeShare) ? ChooseMistake(offered) : null;
        if (mistake is not null)
        {
            TakeMistake(mistake);
            return mistake;
        }

        IEnumerable<Remedy> untried = offered.Where(remedy => !_tried.Contains((situation, remedy)));
        Remedy? chosen = Choose([.. untried.Where(remedy => IsPossible(remedy) && IsJustified(remedy, isStable))]);
        if (chosen is null)
        {
            return null;
        }

        _tried.Add((situation, chosen));
        _timesTaken[GetName(chosen)] = _timesTaken.GetValueOrDefault(GetName(chosen)) + 1;
        simCluster.Coverage.Count("remedy", GetName(chosen));
        Take(chosen);
        if (!chosen.Steps.Any(StartsOsds))
        {
            return chosen;
        }

        // A remedy may have failed only because these OSDs had stopped before health showed it.
        _tried.RemoveWhere(tried => tried.Situation != situation);
        if (scenario.AcceptsLossHastily)
        {
            AcceptLossHastily(offered);
        }

        return chosen;
    }

    private static bool StartsOsds(RemedyStep step) =>
        step.Task?.Action is HostAction.StartDaemon or HostAction.RestoreHost;

    /// <summary>
    /// Repeats a command that health offered before the last OSDs were started, from the moment in which they are up.
    /// Their messages to the other OSDs are slow at first.
    /// </summary>
    private void AcceptLossHastily(Remedy[] offered)
    {
        Remedy? accept = Array.Find(offered, static r => r.Steps.Any(step => step.Command?.Name == "loss accept"));
        SimOsd[] starting = [.. ListIntactDownOsds()];
        if (accept is null || !starting.All(static osd => osd.IsRunning))
        {
            return;
        }

        DelayMessages(starting, SlowStartUs);
        runUntil(() => !ListIntactDownOsds().Any(), BootTimeoutUs);

        long endUs = simCluster.Events.NowUs + SlowStartUs;
        while (simCluster.Events.NowUs < endUs && IsJustified(accept, isStable: true))
        {
            simCluster.Coverage.Count("mistake", "a hasty loss accept");
            Take(accept);
            runUntil(static () => false, RepeatIntervalUs);
        }

        DelayMessages(starting, delayUs: 0);
    }

    private void DelayMessages(SimOsd[] senders, long delayUs)
    {
        foreach (SimOsd sender in senders)
        {
            foreach (SimOsd receiver in simCluster.Osds.Except(senders))
            {
                simCluster.Network.Delay(sender.Address, receiver.Address, delayUs);
            }
        }
    }

    /// <summary>Lists the remedies of the health checks, of the last refusal, and of the operations that are waiting.</summary>
    private List<Remedy> ListRemedies(HealthReport report)
    {
        List<Remedy> remedies = [.. report.Checks.SelectMany(static check => check.Remedies)];
        SimMonitor monitor = simCluster.Monitor;
        if (commands.LastRefusal is (Command command, ErrorCode code) && remedies.Count > 0)
        {
            remedies.AddRange(monitor.CreateRemedyCatalog().ForRefusal(command, code));
        }

        foreach (OperationRecord operation in monitor.State.Operations.Active)
        {
            remedies.AddRange(monitor.CreateRemedyCatalog().ForWaiting(operation));
        }

        return remedies;
    }

    private Remedy? Choose(Remedy[] candidates)
    {
        Remedy[] keepingData = Array.FindAll(candidates, static remedy => remedy.Risk < RemedyRisk.LosesData);
        Remedy[] appealing = Array.FindAll(keepingData, SeemsApplicable);
        if (appealing.Length > 0 && random.NextBool(ImpatienceShare))
        {
            return random.Pick(appealing);
        }

        return candidates.OrderBy(static remedy => remedy.Risk).ThenBy(GetReluctance).FirstOrDefault();
    }

    /// <summary>Remedies of the same risk take turns. One whose condition seems false is taken after the others.</summary>
    private int GetReluctance(Remedy remedy) =>
        _timesTaken.GetValueOrDefault(GetName(remedy)) + (SeemsApplicable(remedy) ? 0 : 2);

    private static string GetName(Remedy remedy) => CoverageCounts.MaskNumbers(remedy.Title);

    /// <summary>Whether a remedy has a first step that changes something, and that step can be taken now.</summary>
    /// <remarks>A later step may be impossible. For example, a lost OSD is destroyed although its host gets no new disk.</remarks>
    private bool IsPossible(Remedy remedy)
    {
        if (remedy.Steps.Any(NeedsKnowledge))
        {
            return false;
        }

        RemedyStep? first = remedy.Steps.FirstOrDefault(static step => !OnlyPrepares(step));
        return first is not null && (first.Task is null || CanPerform(first.Task));
    }

    /// <summary>Whether a command needs a value that only a person can choose. Any host will do for a new disk.</summary>
    private static bool NeedsKnowledge(RemedyStep step) =>
        step.Command is { Name: not ("host add" or "host allow-disks") }
        && step.Command.Arguments.Any(static a => a.IsPlaceholder);

    private static bool OnlyPrepares(RemedyStep step) =>
        step.Task?.Action == HostAction.Inspect
        || step.Command?.Name is "pg query" or "loss ls" or "pool ls" or "host add" or "host allow-disks";

    private bool CanPerform(HostTask task) => task.Action == HostAction.RestoreData || hardware.CanPerform(task);

    /// <summary>Whether the condition of a remedy is true in the simulated world, as far as a program can judge it.</summary>
    private bool IsJustified(Remedy remedy, bool isStable)
    {
        if (remedy.Risk == RemedyRisk.LosesData && !isStable)
        {
            return false;
        }

        return remedy.Condition?.Kind switch
        {
            null or ConditionKind.Judgment => true,
            ConditionKind.DiskLost => !hardware.HasData(hardware.GetOsd(remedy.Condition.Subject)),
            ConditionKind.DownOsdsLost when scenario.AcceptsLossHastily && GivesUpLostDisk(remedy) => true,
            ConditionKind.DownOsdsLost => !ListIntactDownOsds().Any(),
            ConditionKind.RevertFailed => !ListIntactDownOsds().Any() && HasTriedRevert(remedy.Condition.Subject),
            ConditionKind.LastResort => isStable && !hardware.HasOutage,
            ConditionKind.DaemonStopped => !hardware.GetOsd(remedy.Condition.Subject).IsRunning,
            ConditionKind.DataExpendable => false,
            _ => throw new NotSupportedException($"the simulator cannot judge {remedy.Condition.Kind}"),
        };
    }

    /// <summary>Whether a revert of a PG's unfound objects has left the cluster in its present situation.</summary>
    private bool HasTriedRevert(string pg) =>
        _tried
            .Where(tried => tried.Situation == _situation)
            .SelectMany(static tried => tried.Remedy.Steps)
            .Where(static step => step.Command?.Name == "pg mark-unfound-lost")
            .Any(step => step.Command.Arguments[0].Value == pg && step.Command.Arguments[1].Value == "revert");

    private bool GivesUpLostDisk(Remedy remedy) =>
        simCluster.Osds.Any(osd => AssumesLoss(remedy, osd) && !hardware.HasData(osd));

    /// <summary>Whether the administrator likes a remedy. A condition that only a person can judge is guessed once.</summary>
    private bool SeemsApplicable(Remedy remedy)
    {
        if (remedy.Condition is not { Kind: ConditionKind.Judgment })
        {
            return remedy.Condition?.Kind != ConditionKind.LastResort;
        }

        _opinions.TryAdd(remedy.Condition.Text, random.NextBool(0.7));
        return _opinions[remedy.Condition.Text];
    }

    private IEnumerable<SimOsd> ListIntactDownOsds() =>
        simCluster.Osds.Where(osd => hardware.HasData(osd) && !simCluster.Monitor.Map.IsUp(osd.Id));

    /// <summary>Takes an intact OSD for lost, and either marks it so or follows the remedy for a lost disk.</summary>
    private Remedy? ChooseMistake(Remedy[] offered)
    {
        SimOsd[] intact = [.. ListIntactDownOsds().Except(_givenUp)];
        if (intact.Length == 0)
        {
            return null;
        }

        SimOsd osd = random.Pick(intact);
        Remedy? forLostDisk = Array.Find(offered, remedy => AssumesLoss(remedy, osd));

        // A remedy can keep its promise only if the monitors know of all failures.
        bool isHealthCurrent = simCluster.Events.NowUs > hardware.LastFailureUs + RemedyChecker.ReportDelayUs;
        if (forLostDisk is not null && isHealthCurrent && random.NextBool(0.7))
        {
            simCluster.Coverage.Count("mistake", $"an intact disk is replaced, with the risk {forLostDisk.Risk}");
            GiveUpIfRisky(osd, forLostDisk);
            return forLostDisk;
        }

        if (random.NextBool(0.5))
        {
            return null;
        }

        simCluster.Coverage.Count("mistake", "a premature osd lost");
        Remedy markLost = CreateMarkLost(osd.Id);
        GiveUpIfRisky(osd, markLost);
        return markLost;
    }

    /// <summary>
    /// Follows a remedy by mistake. If it discards an intact disk right after another failure, no monitor could have
    /// known that this disk had the last copy of some data.
    /// </summary>
    private void TakeMistake(Remedy mistake)
    {
        SimOsd? osd = simCluster.Osds.FirstOrDefault(candidate => AssumesLoss(mistake, candidate));
        Take(mistake);

        bool isHealthCurrent = simCluster.Events.NowUs > hardware.LastFailureUs + RemedyChecker.ReportDelayUs;
        bool isDiscarded = osd is not null && !hardware.HasData(osd);
        if (isDiscarded && !isHealthCurrent)
        {
            simCluster.Coverage.Count("mistake", "an intact disk is replaced before another failure is known");
            checker.OnGivenUp([osd!, .. WronglyLostOsds]);
        }
    }

    private void GiveUpIfRisky(SimOsd osd, Remedy remedy)
    {
        if (remedy.Risk == RemedyRisk.LosesData)
        {
            _givenUp.Add(osd);
            checker.OnGivenUp([osd, .. WronglyLostOsds]);
        }
    }

    private static bool AssumesLoss(Remedy remedy, SimOsd osd) =>
        remedy.Condition is { Kind: ConditionKind.DiskLost or ConditionKind.DownOsdsLost }
        && remedy.Condition.Subject == $"{osd.Id}";

    private static Remedy CreateMarkLost(OsdId osd)
    {
        var confirmation = new RemedyArgument { Option = "--yes-i-really-mean-it" };
        var command = new RemedyCommand { Name = "osd lost", Arguments = { $"{osd}", confirmation } };
        return new Remedy
        {
            Title = $"Mark {osd} lost by mistake",
            Risk = RemedyRisk.LosesData,
            Steps = { new RemedyStep { Command = command } },
        };
    }

    /// <summary>Takes the steps of a remedy until one fails. The caller waits afterward, so a wait needs no action.</summary>
    private void Take(Remedy remedy)
    {
        simCluster.Trace($"admin: {RemedyFormatter.FormatHeading(remedy)}");
        checker.OnRemedy(remedy);
        foreach (RemedyStep step in remedy.Steps)
        {
            if (step.Command is not null && !commands.Run(step.Command))
            {
                return;
            }

            if (step.Task is not null && !TryPerform(step.Task))
            {
                return;
            }
        }
    }

    private bool TryPerform(HostTask task)
    {
        if (task.Action == HostAction.RestoreData)
        {
            RestoreUnrepairableObjects();
            return true;
        }

        if (!hardware.CanPerform(task))
        {
            simCluster.Trace($"admin: cannot perform {task.Action}");
            return false;
        }

        hardware.Perform(task);
        return true;
    }

    /// <summary>Objects that are merely missing are not restored, so that the final reads show what was lost.</summary>
    private void RestoreUnrepairableObjects()
    {
        foreach (TrackedObject target in writer.Objects.Where(o => commands.UnrepairableObjects.Contains(o.Id)))
        {
            checker.OnRestored(target);
            writer.StartWriteIfIdle(target);
        }

        commands.UnrepairableObjects.Clear();
        runUntil(() => writer.IsIdle, RestoreTimeoutUs);
    }
}
