using Cairn.Admin.Crush;
using Cairn.Admin.Hosts;
using Cairn.Admin.Operations;
using Cairn.Admin.Osds;
using Cairn.Admin.Pgs;
using Cairn.Admin.Status;
using static Cairn.Web.Actions.ActionField;

namespace Cairn.Web.Actions;

/// <summary>
/// The actions on OSDs, hosts and PGs. None overrides a safety check: that is left to the command line.
/// </summary>
internal static class OsdActions
{
    private static readonly ActionField Osds = List("osds", "OSDs or hosts", "osd.3 host2");
    private static readonly ActionField Host = Text("host", "Host");
    private static readonly ActionField Flags = List("flags", "Flags", OsdManager.FlagNames);
    private static readonly ActionField[] Replacement =
    [
        Text("osd", "OSD", "osd.3"),
        Flag("--now", "Do not drain it first"),
    ];
    private static readonly ActionField[] NewHost = [Text("name", "Short host name")];
    private static readonly ActionField[] Scrub =
    [
        List("targets", "Pools, PGs or OSDs; all if empty").Optional(),
        Flag("--deep", "Read and verify all data"),
        Flag("--repair", "Repair bad replicas"),
    ];

    public static ConsoleAction[] All { get; } =
    [
        new("osd replace", "Replace disk", Replacement, PlanReplacementAsync) { FixedOptions = ["--no-wait"] },
        new("osd drain", "Drain", [Osds], PlanDrainAsync),
        new("osd retire", "Retire", [Osds], PlanRetirementAsync) { FixedOptions = ["--no-wait"] },
        new("osd out", "Mark out", [Osds], PlanMarkOutAsync),
        new("osd in", "Mark in", [Osds], PlanMarkInAsync),
        new("osd unset-group noout", "Unset noout", [Osds], PlanUnsetNoOutAsync),
        new("osd set", "Set flags", [Flags], PlanSetFlagsAsync),
        new("osd unset", "Unset flags", [Flags], PlanUnsetFlagsAsync),
        new("osd balance", "Balance", [], PlanBalanceAsync) { FixedOptions = ["--apply"] },
        new("host maintenance enter", "Start maintenance", [Host], PlanEnterMaintenanceAsync),
        new("host maintenance exit", "End maintenance", [Host], PlanExitMaintenanceAsync),
        new("host add", "Add host", NewHost, PlanNewHostAsync) { ManagesAccess = true },
        new("scrub", "Scrub", Scrub, PlanScrubAsync) { FixedOptions = ["--no-wait"] },
    ];

    /// <summary>Adds the monitors' verdict to a plan and, unless they refuse it, how much data would move.</summary>
    public static ActionPlan WithPreview(ActionPlan plan, ChangePreview preview)
    {
        Verdict verdict = new(preview.Refusal) { Remedies = HealthRemedy.From(preview.Remedies) };
        if (preview.Refusal is not null)
        {
            return plan with { Verdict = verdict };
        }

        string movement =
            preview.MovedPgs == 0
                ? "No data moves."
                : $"About {FormatBytes(preview.MovedBytes)} in {Pluralize((int)preview.MovedPgs, "PG")} moves.";
        return plan with { Verdict = verdict, Effects = [movement, .. plan.Effects] };
    }

    /// <summary>
    /// Plans the replacement of an OSD's disk. That destroys the OSD, so the user must type its name.
    /// </summary>
    private static async Task<ActionPlan> PlanReplacementAsync(PlanContext context)
    {
        string name = context["osd"];
        int id = OsdManager.ParseId(name)
            ?? throw new FormatException($"invalid OSD '{name}': expected a name such as osd.3");

        // The identity is resolved first, so that the action is refused if a successor is described below.
        SelectedOsds selected = await context.Admin.Osds.SelectAsync([name], context.Token);
        OsdMapInfo map = await context.Admin.Osds.GetMapAsync(context.Token);
        OsdInfo osd = map.Osds.FirstOrDefault(o => o.Id == id)
            ?? throw new AdminException(ErrorCode.OsdNotFound, $"osd.{id} does not exist");

        string hostName = await FindHostNameAsync(context, id) ?? "its host";

        bool skipDrain = context.Arguments.IsSet("now");
        string[] effects = DescribeReplacement(osd, hostName, skipDrain);
        ActionPlan plan = new(
            run => ReportStartAsync(run, context.Admin.Operations.ReplaceAsync(selected, skipDrain, run.Token)),
            effects
        )
        {
            Identity = selected.Identity,
        };
        plan = plan.WithConfirmation($"osd.{id}");

        ChangePreview preview = await context.Admin.Previews.StartAsync(
            OperationType.Replace,
            selected,
            skipDrain,
            context.Token
        );
        return WithPreview(plan, preview);
    }

    private static async Task<string?> FindHostNameAsync(PlanContext context, int osdId)
    {
        IReadOnlyList<HostInfo> hosts = await context.Admin.Hosts.ListAsync(context.Token);
        return hosts.FirstOrDefault(host => host.Osds.Contains(osdId))?.Host;
    }

    /// <summary>
    /// Returns the sentences that say what a replacement destroys, how it affects redundancy, and what to do next.
    /// </summary>
    private static string[] DescribeReplacement(OsdInfo osd, string host, bool skipDrain)
    {
        string loss =
            $"osd.{osd.Id} is {DescribeReplacementSteps(osd, skipDrain)} "
            + "as soon as the monitors find that no PG depends on it. "
            + "Whatever is on its disk is then lost.";

        bool isDrainedFirst = osd.Up && !skipDrain;
        string redundancy = isDrainedFirst
            ? "All data keeps its redundancy meanwhile."
            : "Its PGs have less redundancy until the new disk has been filled. "
                + "If that will take long, also mark the OSD out.";

        string nextStep =
            "When the operation has completed, swap the disk, "
            + $"and run `cairn-bootstrap-osd --id {osd.Id} --block DISK` on {host}.";
        return [loss, redundancy, nextStep];
    }

    private static string DescribeReplacementSteps(OsdInfo osd, bool skipDrain)
    {
        if (!osd.Up)
        {
            return "destroyed";
        }

        return skipDrain ? "stopped and destroyed" : "drained, stopped and destroyed";
    }

    private static async Task<ActionPlan> PlanDrainAsync(PlanContext context)
    {
        SelectedOsds osds = await SelectOsdsAsync(context);
        ActionPlan plan = new(
            run => ReportStartAsync(run, context.Admin.Operations.DrainAsync(osds, force: false, run.Token)),
            "The OSDs keep running, but store nothing afterward. Canceling the operation undoes this."
        )
        {
            Identity = osds.Identity,
        };

        ChangePreview preview = await context.Admin.Previews.StartAsync(
            OperationType.Drain,
            osds,
            skipDrain: false,
            context.Token
        );
        return WithPreview(plan, preview);
    }

    /// <summary>Plans the permanent removal of OSDs. Nothing changes until the plan's callback is run.</summary>
    private static async Task<ActionPlan> PlanRetirementAsync(PlanContext context)
    {
        // This resolves the user's arguments (GetOsds) to OSDs. Their identity reveals if a name is reused later.
        SelectedOsds osds = await SelectOsdsAsync(context);
        ActionPlan plan = new(
            run => ReportStartAsync(run, context.Admin.Operations.RetireAsync(osds, run.Token)),
            "The OSDs are drained, stopped and removed from the cluster for good. "
                + "Their disks cannot rejoin without being wiped."
        )
        {
            Identity = osds.Identity,
        };
        plan = plan.WithConfirmation(string.Join(' ', GetOsds(context)));

        // This only previews the effects of starting the operation.
        ChangePreview preview = await context.Admin.Previews.StartAsync(
            OperationType.Retire,
            osds,
            skipDrain: false,
            context.Token
        );
        return WithPreview(plan, preview);
    }

    private static async Task<ActionPlan> PlanMarkOutAsync(PlanContext context)
    {
        SelectedOsds osds = await SelectOsdsAsync(context);
        ActionPlan plan = ActionPlan.For(
            token => context.Admin.Osds.MarkOutAsync(osds, force: false, token),
            "The OSDs stay out until they are marked in."
        );
        plan = plan with { Identity = osds.Identity };

        ChangePreview preview = await context.Admin.Previews.MarkAsync(osds, isIn: false, context.Token);
        return WithPreview(plan, preview);
    }

    private static async Task<ActionPlan> PlanMarkInAsync(PlanContext context)
    {
        SelectedOsds osds = await SelectOsdsAsync(context);
        ActionPlan plan = ActionPlan.For(token => context.Admin.Osds.MarkInAsync(osds, force: false, token));
        plan = plan with { Identity = osds.Identity };

        ChangePreview preview = await context.Admin.Previews.MarkAsync(osds, isIn: true, context.Token);
        return WithPreview(plan, preview);
    }

    private static async Task<ActionPlan> PlanUnsetNoOutAsync(PlanContext context)
    {
        SelectedOsds osds = await SelectOsdsAsync(context);
        ActionPlan plan = ActionPlan.For(
            token => context.Admin.Osds.SetNoOutAsync(osds, isSet: false, token),
            "OSDs that stay down are marked out again."
        );
        return plan with { Identity = osds.Identity };
    }

    private static Task<ActionPlan> PlanSetFlagsAsync(PlanContext context)
    {
        string[] flags = context.Arguments.GetList("flags");
        string effect = flags.Contains("pause")
            ? "All reads and writes of all clients block until the flag is unset."
            : "Flags suspend automatic reactions in the whole cluster, until they are unset.";
        return ActionPlan.For(token => context.Admin.Osds.ChangeFlagsAsync(set: flags, unset: [], token), effect);
    }

    private static Task<ActionPlan> PlanUnsetFlagsAsync(PlanContext context)
    {
        string[] flags = context.Arguments.GetList("flags");
        return ActionPlan.For(token => context.Admin.Osds.ChangeFlagsAsync(set: [], unset: flags, token));
    }

    /// <summary>
    /// Plans a run of the balancer. A dry run provides the preview, and the action computes the moves again.
    /// </summary>
    private static async Task<ActionPlan> PlanBalanceAsync(PlanContext context)
    {
        BalanceResult proposal = await context.Admin.Balancer.BalanceAsync(
            pools: [],
            apply: false,
            cancellationToken: context.Token
        );
        string effect =
            proposal.Moves > 0
                ? $"{proposal.Moves} of {proposal.Replicas} PG replicas move to emptier OSDs."
                : "The PGs are already distributed evenly.";
        return new ActionPlan(BalanceAsync, effect);

        async Task<string> BalanceAsync(ActionRun run)
        {
            BalanceResult result = await context.Admin.Balancer.BalanceAsync(
                pools: [],
                apply: true,
                cancellationToken: run.Token
            );
            return $"moving {result.Moves} PG replica(s)";
        }
    }

    private static async Task<ActionPlan> PlanEnterMaintenanceAsync(PlanContext context)
    {
        string host = context["host"];
        SelectedOsds osds = await context.Admin.Osds.SelectAsync([host], context.Token);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.Hosts.EnterMaintenanceAsync(osds, force: false, token),
            $"{host} is in maintenance mode, and can be shut down",
            "The host can then be shut down. "
                + "Its OSDs are not marked out, so its PGs have less redundancy until it is back."
        );
        plan = plan with { Identity = osds.Identity };

        ChangePreview preview = await context.Admin.Previews.SetMaintenanceAsync(host, isEntering: true, context.Token);
        return WithPreview(plan, preview);
    }

    private static async Task<ActionPlan> PlanExitMaintenanceAsync(PlanContext context)
    {
        string host = context["host"];
        SelectedOsds osds = await context.Admin.Osds.SelectAsync([host], context.Token);
        ActionPlan plan = ActionPlan.WithResult(
            token => context.Admin.Hosts.ExitMaintenanceAsync(osds, force: false, token),
            $"{host} has left maintenance mode"
        );
        plan = plan with { Identity = osds.Identity };

        ChangePreview preview = await context.Admin.Previews.SetMaintenanceAsync(
            host,
            isEntering: false,
            context.Token
        );
        return WithPreview(plan, preview);
    }

    private static Task<ActionPlan> PlanNewHostAsync(PlanContext context)
    {
        return new ActionPlan(
            run => AddHostAsync(context, run.Token),
            "You get a command to run on the host. A host that runs OSDs is trusted with all data."
        );
    }

    private static async Task<string> AddHostAsync(PlanContext context, CancellationToken token)
    {
        string name = context["name"];

        // The console cannot add a monitor, because that requires the CA key.
        HostJoinOptions options = new();
        IReadOnlyList<HostToken> joinTokens = await context.Admin.Hosts.AddAsync([name], options, token);
        return $"On {name}, run this as root within an hour:\ncairn-bootstrap --join <<<{joinTokens[0].Token}";
    }

    private static Task<ActionPlan> PlanScrubAsync(PlanContext context)
    {
        return new ActionPlan(
            run => ScrubAsync(context, run),
            "The replicas are compared while clients continue to work. The operation shows the result."
        );
    }

    private static async Task<string> ScrubAsync(PlanContext context, ActionRun run)
    {
        ScrubDepth depth = GetScrubDepth(context.Arguments);
        string[] targets = context.Arguments.GetList("targets");
        StartedOperation<ScrubResult> scrub = await context.Admin.Pgs.BeginScrubAsync(
            targets,
            depth,
            cancellationToken: run.Token
        );
        return await run.LeaveOrRunAsync(scrub);
    }

    private static ScrubDepth GetScrubDepth(ActionArguments arguments)
    {
        if (arguments.IsSet("repair"))
        {
            return ScrubDepth.Repair;
        }

        return arguments.IsSet("deep") ? ScrubDepth.Deep : ScrubDepth.Shallow;
    }

    private static string[] GetOsds(PlanContext context) => context.Arguments.GetList("osds");

    private static Task<SelectedOsds> SelectOsdsAsync(PlanContext context) =>
        context.Admin.Osds.SelectAsync(GetOsds(context), context.Token);

    /// <summary>Waits until the monitors have started an operation, and returns the message for the user.</summary>
    private static async Task<string> ReportStartAsync(ActionRun run, Task<OperationInfo> start)
    {
        OperationInfo operation = await start;
        return run.ReportStart(operation.Id);
    }
}
