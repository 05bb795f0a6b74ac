using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Text;

namespace Cairn.Cli.Commands;

/// <summary>`cairn osd crush`: manages the cluster's CRUSH map. The syntax is that of `ceph osd crush`.</summary>
internal static class CrushCommands
{
    public static Command[] OnOsds =>
        [
            Group(
                "crush",
                "Manage the CRUSH hierarchy, device classes, rules and tunables.",
                [.. Items, WeightSets, .. Classes, Rules, .. Tunables]
            ),
            Define(
                "getcrushmap",
                "Export the cluster's CRUSH map in the text format that 'setcrushmap' and 'crushtool -c' read.",
                CrushFileCommands.Output,
                Flag("--binary", "Write Ceph's binary format, which 'crushtool -d' reads, instead of text."),
                async (cli, file, binary) =>
                    await CrushFileCommands.WriteAsync(cli, await cli.Admin.Crush.GetMapAsync(cli.Token), file, binary)
            ),
            Define(
                "setcrushmap",
                "Replace the cluster's CRUSH map.",
                CrushFileCommands.MapFile,
                Forced,
                (cli, map, force) => cli.ShowAsync(cli.Admin.Crush.SetMapAsync(map, force, cli.Token))
            ),
        ];

    private static Parameter<string> Item => Text("item", "OSD (such as osd.3) or bucket name.");

    private static Parameter<string> Bucket => Text("bucket", "Bucket name.");

    private static Parameter<double> Weight =>
        Value("weight", "CRUSH weight, by convention the capacity in TiB.", ParseDecimal);

    private static Parameter<bool> Forced =>
        Force("Proceed even if CRUSH could no longer map the PGs of a pool after the change.");

    private static Parameter<CrushLocation[]> Location =>
        Values(
                "location",
                "CRUSH location as TYPE=NAME pairs, for example: root=default rack=r1 host=h3.",
                static pairs => ParseSettings(pairs).Select(static p => new CrushLocation(p.Key, p.Value)).ToArray()
            )
            .Optional()!;

    private static Parameter<string> Class => Text("class", "Device class, such as hdd, ssd or nvme.");

    private static Parameter<int[]> Osds =>
        Values("osd", "OSD IDs, for example 3 or osd.3.", static texts => Array.ConvertAll(texts, ParseOsd));

    private static Parameter<string> Rule => Text("name", "Rule name.");

    private static Command[] Items =>
        [
            Define(
                "add set",
                "Add an OSD to the CRUSH hierarchy, or update the weight and location of an existing OSD.",
                Osd,
                Weight,
                Location,
                Text("--class", "Device class, such as hdd, ssd or nvme.").Default(""),
                Forced,
                (cli, osd, weight, at, type, force) =>
                    cli.ShowAsync(cli.Admin.Crush.AddOsdAsync(osd, weight, at, type, force, cli.Token))
            ),
            Define(
                "create-or-move",
                "Add an OSD to the CRUSH hierarchy, or move an existing OSD to the location without changing its weight.",
                Osd,
                Weight,
                Location,
                Forced,
                (cli, osd, weight, at, force) =>
                    cli.ShowAsync(cli.Admin.Crush.AddOrMoveOsdAsync(osd, weight, at, force, cli.Token))
            ),
            Define(
                "move",
                "Move an OSD or a bucket, with everything below it, to a new location.",
                Item,
                Location,
                Forced,
                (cli, item, at, force) => cli.ShowAsync(cli.Admin.Crush.MoveAsync(item, at, force, cli.Token))
            ),
            Define(
                "link",
                "Link a bucket under an additional parent, keeping its current location.",
                Item,
                Location,
                Forced,
                (cli, item, at, force) => cli.ShowAsync(cli.Admin.Crush.LinkAsync(item, at, force, cli.Token))
            ),
            Define(
                "rm remove unlink",
                "Remove an OSD or an empty bucket from the hierarchy.",
                Item,
                Text("ancestor", "Remove the item from this parent only.").Default(""),
                Forced,
                (cli, item, parent, force) => cli.ShowAsync(cli.Admin.Crush.RemoveAsync(item, parent, force, cli.Token))
            ),
            Define(
                "add-bucket",
                "Create a bucket. If no location is given, the bucket becomes a new root.",
                Text("name", "Bucket name."),
                Text("type", "Bucket type, such as host or rack."),
                Location,
                (cli, name, type, at) => cli.ShowAsync(cli.Admin.Crush.AddBucketAsync(name, type, at, cli.Token))
            ),
            Define(
                "rename-bucket",
                "Rename a bucket. No data is moved.",
                Bucket,
                Text("new-name", "New name of the bucket."),
                (cli, bucket, name) => cli.ShowAsync(cli.Admin.Crush.RenameBucketAsync(bucket, name, cli.Token))
            ),
            Define(
                "swap-bucket",
                "Swap the contents and names of two buckets.",
                Text("source", "Source bucket, such as a replacement host."),
                Text("target", "Bucket to swap with the source bucket."),
                Forced,
                (cli, source, target, force) =>
                    cli.ShowAsync(cli.Admin.Crush.SwapBucketsAsync(source, target, force, cli.Token))
            ),
            Define(
                "reweight",
                "Set the CRUSH weight of an item and update the weights of its ancestors.",
                Item,
                Weight,
                Forced,
                (cli, item, weight, force) =>
                    cli.ShowAsync(cli.Admin.Crush.ReweightAsync(item, weight, force, cli.Token))
            ),
            Define(
                "reweight-subtree",
                "Set the CRUSH weight of every OSD below a bucket.",
                Bucket,
                Weight,
                Forced,
                (cli, bucket, weight, force) =>
                    cli.ShowAsync(cli.Admin.Crush.ReweightSubtreeAsync(bucket, weight, force, cli.Token))
            ),
            Define(
                "reweight-all",
                "Recalculate the weight of every bucket as the sum of its items' weights.",
                Forced,
                (cli, force) => cli.ShowAsync(cli.Admin.Crush.ReweightAllAsync(force, cli.Token))
            ),
        ];

    private static Command WeightSets =>
        Group(
            "weight-set",
            "Manage weight sets, which override CRUSH weights. A pool without its own weight set uses the compat weight set, if one exists.",
            Define("ls", "List weight sets by pool.", async cli =>
                await ShowNames(cli, (await cli.Admin.Crush.ListWeightSetsAsync(cli.Token)).Select(s => s.Name))
            ),
            Define("dump", "Show the weight sets alongside the CRUSH weights.", cli =>
                cli.ShowAsync(cli.Admin.Crush.ListWeightSetsAsync(cli.Token), static sets =>
                    sets.SelectMany(static set =>
                        TextTable
                            .Format(
                                "BUCKET|ITEM|WEIGHT|WEIGHT SET",
                                set.Buckets.SelectMany(static b => b.Items, static (b, item) => (b.Name, item)),
                                static r =>
                                    [
                                        r.Name,
                                        r.item.Name,
                                        $"{r.item.Weight:0.00000}",
                                        string.Join(' ', r.item.WeightSet.Select(w => $"{w:0.00000}")),
                                    ]
                            )
                            .Prepend(set.Name)
                    )
                )
            ),
            Define(
                "create",
                "Create a weight set for a pool, initialized from the CRUSH weights.",
                PoolName,
                Text(
                        "mode",
                        "Weight set mode: flat (one weight per item) or positional (one weight per item and replica position)."
                    )
                    .OneOf("flat", "positional"),
                (cli, pool, mode) =>
                    cli.ShowAsync(cli.Admin.Crush.CreateWeightSetAsync(pool, mode == "positional", cli.Token))
            ),
            Define(
                "create-compat",
                "Create the compat weight set, which applies to all pools that have no weight set of their own.",
                cli => cli.ShowAsync(cli.Admin.Crush.CreateWeightSetAsync("", isPositional: false, cli.Token))
            ),
            Define(
                "reweight",
                "Set the weight of an item in a pool's weight set and update its ancestors.",
                PoolName,
                Item,
                Values("weight", "New weight. For a positional set, give one weight per replica position.", w =>
                    Array.ConvertAll(w, ParseDecimal)
                ),
                Forced,
                (cli, pool, item, weights, force) =>
                    cli.ShowAsync(cli.Admin.Crush.ReweightInSetAsync(pool, item, weights, force, cli.Token))
            ),
            Define(
                "reweight-compat",
                "Set the weight of an item in the compat weight set and update its ancestors.",
                Item,
                Weight,
                Forced,
                (cli, item, weight, force) =>
                    cli.ShowAsync(cli.Admin.Crush.ReweightInSetAsync("", item, [weight], force, cli.Token))
            ),
            Define("rm", "Remove a pool's weight set.", PoolName, Forced, (cli, pool, force) =>
                cli.ShowAsync(cli.Admin.Crush.RemoveWeightSetAsync(pool, force, cli.Token))
            ),
            Define("rm-compat", "Remove the compat weight set.", Forced, (cli, force) =>
                cli.ShowAsync(cli.Admin.Crush.RemoveWeightSetAsync("", force, cli.Token))
            )
        );

    private static Command[] Classes =>
        [
            Define(
                "set-device-class",
                "Set the device class of OSDs. To change an OSD's existing class, run 'rm-device-class' first.",
                Class,
                Osds,
                Forced,
                (cli, name, osds, force) =>
                    cli.ShowAsync(cli.Admin.Crush.SetDeviceClassAsync(name, osds, force, cli.Token))
            ),
            Define("rm-device-class", "Remove the device class from OSDs.", Osds, Forced, (cli, osds, force) =>
                cli.ShowAsync(cli.Admin.Crush.RemoveDeviceClassAsync(osds, force, cli.Token))
            ),
            Group(
                "class",
                "Manage device classes.",
                Define("ls", "List device classes.", async cli =>
                    await ShowNames(cli, (await cli.Admin.Crush.GetMapAsync(cli.Token)).Classes.Values)
                ),
                Define(
                    "rename",
                    "Rename a device class, and update the OSDs and rules that use it.",
                    Class,
                    Text("new-name", "New name of the device class."),
                    (cli, name, newName) =>
                        cli.ShowAsync(cli.Admin.Crush.RenameDeviceClassAsync(name, newName, cli.Token))
                )
            ),
        ];

    private static Command Rules =>
        Group(
            "rule",
            "Manage the CRUSH rules that pools use to select OSDs.",
            Define("ls", "List CRUSH rules.", async cli =>
                await ShowNames(cli, (await cli.Admin.Crush.GetMapAsync(cli.Token)).Rules.Values.Select(r => r.Name))
            ),
            DefineRule(
                "create-replicated",
                "Create a rule for replicated pools that places each replica in a different failure domain.",
                false
            ),
            DefineRule("create-erasure", "Create a rule for erasure-coded pools (indep mode).", true),
            Define("rm", "Remove a CRUSH rule that is not used by any pool.", Rule, (cli, name) =>
                cli.ShowAsync(cli.Admin.Crush.RemoveRuleAsync(name, cli.Token))
            ),
            Define(
                "rename",
                "Rename a CRUSH rule.",
                Rule,
                Text("new-name", "New name of the rule."),
                (cli, name, newName) => cli.ShowAsync(cli.Admin.Crush.RenameRuleAsync(name, newName, cli.Token))
            )
        );

    private static Command[] Tunables =>
        [
            Define(
                "tunables",
                "Set all CRUSH tunables to the values of a predefined profile.",
                Text(
                    "profile",
                    "Tunables profile: legacy, argonaut, bobtail, firefly, hammer, jewel, optimal or default."
                ),
                Forced,
                (cli, profile, force) => cli.ShowAsync(cli.Admin.Crush.SetTunablesAsync(profile, force, cli.Token))
            ),
            Define(
                "set-tunable",
                "Set a single CRUSH tunable.",
                Text("tunable", "Tunable name, such as choose_total_tries or chooseleaf_stable."),
                Value<int>("value", "New value of the tunable."),
                Forced,
                (cli, name, value, force) =>
                    cli.ShowAsync(cli.Admin.Crush.SetTunableAsync(name, value, force, cli.Token))
            ),
            Define("show-tunables", "Show the current CRUSH tunables.", async cli =>
                await cli.Show<IReadOnlyDictionary<string, string>>(
                    CrushTunableNames
                        .List((await cli.Admin.Crush.GetMapAsync(cli.Token)).Tunables)
                        .ToDictionary(t => t.Name, t => $"{t.Value}"),
                    static all => all.Select(static t => $"{t.Key} {t.Value}")
                )
            ),
            Define("tree", "Show the CRUSH hierarchy. Use 'cairn osd tree' to include OSD state.", async cli =>
                await CrushFileCommands.ShowTree(cli, await cli.Admin.Crush.GetMapAsync(cli.Token))
            ),
        ];

    private static Command DefineRule(string verb, string description, bool isErasure) =>
        Define(
            verb,
            description,
            Rule,
            Text("root", "Root bucket of the rule, such as default."),
            Text(
                "failure-domain",
                "Failure domain: the bucket type across which replicas are spread, such as host, rack or osd."
            ),
            Text("class", "Use only devices of this class.").Default(""),
            (cli, name, root, domain, type) =>
                cli.ShowAsync(cli.Admin.Crush.CreateRuleAsync(name, root, domain, type, isErasure, cli.Token))
        );

    private static Task ShowNames(Invocation cli, IEnumerable<string> names) =>
        cli.Show<IReadOnlyList<string>>([.. names], static all => all);
}
