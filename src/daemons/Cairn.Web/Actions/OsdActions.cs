using Cairn.Admin.Hosts;
using Cairn.Admin.Operations;
using Cairn.Admin.Osds;
using Cairn.Admin.Pgs;
using static Cairn.Web.Actions.ActionField;

namespace Cairn.Web.Actions;

/// <summary>
/// The actions on OSDs, hosts and PGs. None overrides a safety check: that is left to the command line.
/// </summary>
internal static class OsdActions
{
    private static readonly ActionField Osds = List("osds", "OSDs or hosts", "osd.3 host2");
    private static readonly ActionField Host = Text("host", "Host");

    public static ConsoleAction[] All { get; } =
    [
        new(
            "osd replace",
            "Replace disk",
            [Text("osd", "OSD", "osd.3"), Flag("--now", "Do not drain it first")],
            PlanReplacementAsync
        )
        {
            FixedOptions = ["--no-wait"],
        },
        new("osd drain", "Drain", [Osds], static async c =>
            Describe(
                new(
                    job => ReportAsync(c.Admin.Operations.DrainAsync(GetOsds(c), false, job.Token)),
                    "The OSDs keep running, but store nothing afterward. Canceling the operation undoes this."
                ),
                await c.Admin.Previews.StartAsync(OperationType.Drain, GetOsds(c), false, c.Token)
            )
        ),
        new("osd retire", "Retire", [Osds], static async c =>
            Describe(
                new(
                    job => ReportAsync(c.Admin.Operations.RetireAsync(GetOsds(c), job.Token)),
                    "The OSDs are drained, stopped and removed from the cluster for good. Their disks cannot rejoin without being wiped."
                )
                {
                    Confirm = string.Join(' ', GetOsds(c)),
                },
                await c.Admin.Previews.StartAsync(OperationType.Retire, GetOsds(c), false, c.Token)
            )
        )
        {
            FixedOptions = ["--no-wait"],
        },
        new("osd out", "Mark out", [Osds], static async c =>
            Describe(
                ActionPlan.For(
                    token => c.Admin.Osds.MarkOutAsync(GetOsds(c), false, token),
                    "The OSDs stay out until they are marked in."
                ),
                await c.Admin.Previews.MarkAsync(GetOsds(c), isIn: false, c.Token)
            )
        ),
        new("osd in", "Mark in", [Osds], static async c =>
            Describe(
                ActionPlan.For(token => c.Admin.Osds.MarkInAsync(GetOsds(c), false, token)),
                await c.Admin.Previews.MarkAsync(GetOsds(c), isIn: true, c.Token)
            )
        ),
        new("osd unset-group noout", "Unset noout", [Osds], static c =>
            ActionPlan.For(
                token => c.Admin.Osds.SetNoOutAsync(GetOsds(c), isSet: false, token),
                "OSDs that stay down are marked out again."
            )
        ),
        new("osd set", "Set flags", [List("flags", "Flags", OsdManager.FlagNames)], static c =>
            ActionPlan.For(
                token => c.Admin.Osds.ChangeFlagsAsync(c.Arguments.GetList("flags"), [], token),
                c.Arguments.GetList("flags").Contains("pause")
                    ? "All reads and writes of all clients block until the flag is unset."
                    : "Flags suspend automatic reactions in the whole cluster, until they are unset."
            )
        ),
        new("osd unset", "Unset flags", [List("flags", "Flags", OsdManager.FlagNames)], static c =>
            ActionPlan.For(token => c.Admin.Osds.ChangeFlagsAsync([], c.Arguments.GetList("flags"), token))
        ),
        new("osd balance", "Balance", [], static async c =>
            new(
                async job =>
                    $"moving {(await c.Admin.Balancer.BalanceAsync([], true, cancellationToken: job.Token)).Moves} PG replica(s)",
                await c.Admin.Balancer.BalanceAsync([], apply: false, cancellationToken: c.Token) is { Moves: > 0 } plan
                    ? $"{plan.Moves} of {plan.Replicas} PG replicas move to emptier OSDs."
                    : "The PGs are already distributed evenly."
            )
        )
        {
            FixedOptions = ["--apply"],
        },
        new("host maintenance enter", "Start maintenance", [Host], static async c =>
            Describe(
                ActionPlan.WithResult(
                    token => c.Admin.Hosts.EnterMaintenanceAsync(c["host"], false, token),
                    $"{c["host"]} is in maintenance mode, and can be shut down",
                    "The host can then be shut down. Its OSDs are not marked out, so its PGs have less redundancy until it is back."
                ),
                await c.Admin.Previews.SetMaintenanceAsync(c["host"], isEntering: true, c.Token)
            )
        ),
        new("host maintenance exit", "End maintenance", [Host], static async c =>
            Describe(
                ActionPlan.WithResult(
                    token => c.Admin.Hosts.ExitMaintenanceAsync(c["host"], false, token),
                    $"{c["host"]} has left maintenance mode"
                ),
                await c.Admin.Previews.SetMaintenanceAsync(c["host"], isEntering: false, c.Token)
            )
        ),
        new(
            "host add",
            "Add host",
            [Text("name", "Short host name"), Flag("--monitor", "Run a monitor on it")],
            static c => new ActionPlan(
                async job =>
                    $"On {c["name"]}, run this as root within an hour:\ncairn-bootstrap --join <<<"
                    + (
                        await c.Admin.Hosts.AddAsync(
                            [c["name"]],
                            new() { Monitor = c.Arguments.IsSet("monitor") },
                            job.Token
                        )
                    )[0].Token,
                "You get a command to run on the host. A host that runs OSDs is trusted with all data."
            )
        ),
        new("operation cancel", "Cancel operation", [Text("id", "Operation")], static c =>
            ActionPlan.For(
                token => c.Admin.Operations.CancelAsync((ulong)c.Arguments.GetNumber("id")!, false, token),
                "The weights of its OSDs are restored, and data that has moved moves back."
            )
        ),
        new(
            "scrub",
            "Scrub",
            [
                List("targets", "Pools, PGs or OSDs; all if empty").Optional(),
                Flag("--deep", "Read and verify all data"),
                Flag("--repair", "Repair bad replicas"),
            ],
            static c => new ActionPlan(
                job => ScrubAsync(c, job.Token),
                "The replicas are compared while clients continue to work."
            )
        )
        {
            IsLong = true,
        },
    ];

    private static string[] GetOsds(PlanContext c) => c.Arguments.GetList("osds");

    private static async Task<string> ReportAsync(Task<OperationInfo> start) =>
        $"operation {(await start).Id} has started";

    public static ActionPlan Describe(ActionPlan plan, ChangePreview preview) =>
        plan with
        {
            Verdict = new(preview.Refusal),
            Effects = preview.Refusal is not null
                ? plan.Effects
                :
                [
                    preview.MovedPgs == 0
                        ? "No data moves."
                        : $"About {FormatBytes(preview.MovedBytes)} in {Pluralize((int)preview.MovedPgs, "PG")} moves.",
                    .. plan.Effects,
                ],
        };

    private static async Task<ActionPlan> PlanReplacementAsync(PlanContext c)
    {
        int id = OsdManager.ParseId(c["osd"])
            ?? throw new FormatException($"invalid OSD '{c["osd"]}': expected a name such as osd.3");
        OsdInfo osd = (await c.Admin.Osds.GetMapAsync(c.Token)).Osds.FirstOrDefault(o => o.Id == id)
            ?? throw new AdminException(ErrorCode.OsdNotFound, $"osd.{id} does not exist");
        HostInfo? host = (await c.Admin.Hosts.ListAsync(c.Token)).FirstOrDefault(h => h.Osds.Contains(id));
        bool isNow = c.Arguments.IsSet("now");
        ActionPlan plan = new(
            job => ReportAsync(c.Admin.Operations.ReplaceAsync(id, isNow, job.Token)),
            $"osd.{id} is {(!osd.Up ? "" : isNow ? "stopped and " : "drained, stopped and ")}destroyed as soon as the monitors find that "
                + "no PG depends on it. Whatever is on its disk is then lost.",
            osd.Up && !isNow
                ? "All data keeps its redundancy meanwhile."
                : "Its PGs have less redundancy until the new disk has been filled. If that will take long, also mark the OSD out.",
            $"When the operation has completed, swap the disk, and run `cairn-bootstrap-osd --id {id} --block DISK` on "
                + $"{host?.Host ?? "its host"}."
        )
        {
            Confirm = $"osd.{id}",
            Identity = $"{osd.Uuid}",
        };
        return Describe(plan, await c.Admin.Previews.StartAsync(OperationType.Replace, [c["osd"]], isNow, c.Token));
    }

    private static async Task<string> ScrubAsync(PlanContext c, CancellationToken token)
    {
        ScrubDepth depth =
            c.Arguments.IsSet("repair") ? ScrubDepth.Repair
            : c.Arguments.IsSet("deep") ? ScrubDepth.Deep
            : ScrubDepth.Shallow;
        ScrubResult result = await c.Admin.Pgs.ScrubAsync(
            c.Arguments.GetList("targets"),
            depth,
            TimeSpan.FromHours(1),
            token
        );
        return result.Errors == 0
            ? $"scrubbed {Pluralize(result.Pgs, "PG")}; all are consistent"
            : throw new AdminException(
                ErrorCode.Refused,
                $"{result.Errors} error(s) remain in {string.Join(", ", result.Inconsistent.Take(20))}"
            );
    }
}
