using Cairn.Admin.Crush;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Text;

namespace Cairn.Cli.Commands;

/// <summary>`cairn osd crush`: manages the cluster's CRUSH map. The syntax is that of `ceph osd crush`.</summary>
internal static class CrushCommands
{
    /// <summary>The pool name that selects the compat weight set.</summary>
    private const string CompatSet = "";

    public static Command[] OnOsds => [DefineCrushGroup(), DefineGetCrushMap(), DefineSetCrushMap()];

    private static Parameter<string> Item => Text("item", "OSD (such as osd.3) or bucket name.");

    private static Parameter<string> Bucket => Text("bucket", "Bucket name.");

    private static Parameter<double> Weight =>
        Value("weight", "CRUSH weight, by convention the capacity in TiB.", ParseDecimal);

    private static Parameter<double[]> PositionalWeights =>
        Values("weight", "New weight. For a positional set, give one weight per replica position.", static texts =>
            Array.ConvertAll(texts, ParseDecimal)
        );

    private static Parameter<bool> Forced =>
        Force("Proceed even if CRUSH could no longer map the PGs of a pool after the change.");

    private static Parameter<CrushLocation[]> Location =>
        Values(
                "location",
                "CRUSH location as TYPE=NAME pairs, for example: root=default rack=r1 host=h3.",
                ParseLocation
            )
            .Optional()!;

    private static Parameter<string> Class => Text("class", "Device class, such as hdd, ssd or nvme.");

    private static Parameter<int[]> Osds =>
        Values("osd", "OSD IDs, for example 3 or osd.3.", static texts => Array.ConvertAll(texts, ParseOsd));

    private static Parameter<string> Rule => Text("name", "Rule name.");

    private static Command[] Items =>
        [
            DefineAdd(),
            DefineCreateOrMove(),
            DefineMove(),
            DefineLink(),
            DefineRemove(),
            DefineAddBucket(),
            DefineRenameBucket(),
            DefineSwapBucket(),
            DefineReweight(),
            DefineReweightSubtree(),
            DefineReweightAll(),
        ];

    private static Command WeightSets =>
        Group(
            "weight-set",
            "Manage weight sets, which override CRUSH weights. "
                + "A pool without its own weight set uses the compat weight set, if one exists.",
            DefineWeightSetList(),
            DefineWeightSetDump(),
            DefineWeightSetCreate(),
            DefineWeightSetCreateCompat(),
            DefineWeightSetReweight(),
            DefineWeightSetReweightCompat(),
            DefineWeightSetRemove(),
            DefineWeightSetRemoveCompat()
        );

    private static Command[] Classes => [DefineSetDeviceClass(), DefineRemoveDeviceClass(), DefineClassGroup()];

    private static Command Rules =>
        Group(
            "rule",
            "Manage the CRUSH rules that pools use to select OSDs.",
            DefineRuleList(),
            DefineRuleCreate(
                "create-replicated",
                "Create a rule for replicated pools that places each replica in a different failure domain.",
                isErasure: false
            ),
            DefineRuleCreate("create-erasure", "Create a rule for erasure-coded pools (indep mode).", isErasure: true),
            DefineRuleRemove(),
            DefineRuleRename()
        );

    private static Command[] Tunables => [DefineTunables(), DefineSetTunable(), DefineShowTunables(), DefineTree()];

    private static Command DefineCrushGroup() =>
        Group(
            "crush",
            "Manage the CRUSH hierarchy, device classes, rules and tunables.",
            [.. Items, WeightSets, .. Classes, Rules, .. Tunables]
        );

    private static Command DefineGetCrushMap() =>
        Define(
            "getcrushmap",
            "Export the cluster's CRUSH map in the text format that 'setcrushmap' and 'crushtool -c' read.",
            CrushFileCommands.Output,
            Flag("--binary", "Write Ceph's binary format, which 'crushtool -d' reads, instead of text."),
            ExportMapAsync
        );

    private static async Task ExportMapAsync(Invocation cli, string? file, bool binary)
    {
        CrushMap map = await cli.Admin.Crush.GetMapAsync(cli.Token);
        await CrushFileCommands.WriteAsync(cli, map, file, binary);
    }

    private static Command DefineSetCrushMap() =>
        Define(
            "setcrushmap",
            "Replace the cluster's CRUSH map.",
            CrushFileCommands.MapFile,
            Forced,
            (cli, map, force) => cli.ShowAsync(cli.Admin.Crush.SetMapAsync(map, force, cli.Token))
        );

    private static Command DefineAdd() =>
        Define(
            "add set",
            "Add an OSD to the CRUSH hierarchy, or update the weight and location of an existing OSD.",
            Osd,
            Weight,
            Location,
            Text("--class", "Device class, such as hdd, ssd or nvme.").Default(""),
            Forced,
            (cli, osd, weight, location, deviceClass, force) =>
                cli.ShowAsync(cli.Admin.Crush.AddOsdAsync(osd, weight, location, deviceClass, force, cli.Token))
        );

    private static Command DefineCreateOrMove() =>
        Define(
            "create-or-move",
            "Add an OSD to the CRUSH hierarchy, or move an existing OSD to the location without changing its weight.",
            Osd,
            Weight,
            Location,
            Forced,
            (cli, osd, weight, location, force) =>
                cli.ShowAsync(cli.Admin.Crush.AddOrMoveOsdAsync(osd, weight, location, force, cli.Token))
        );

    private static Command DefineMove() =>
        Define(
            "move",
            "Move an OSD or a bucket, with everything below it, to a new location.",
            Item,
            Location,
            Forced,
            (cli, item, location, force) => cli.ShowAsync(cli.Admin.Crush.MoveAsync(item, location, force, cli.Token))
        );

    private static Command DefineLink() =>
        Define(
            "link",
            "Link a bucket under an additional parent, keeping its current location.",
            Item,
            Location,
            Forced,
            (cli, item, location, force) => cli.ShowAsync(cli.Admin.Crush.LinkAsync(item, location, force, cli.Token))
        );

    private static Command DefineRemove() =>
        Define(
            "rm remove unlink",
            "Remove an OSD or an empty bucket from the hierarchy.",
            Item,
            Text("ancestor", "Remove the item from this parent only.").Default(""),
            Forced,
            (cli, item, parent, force) => cli.ShowAsync(cli.Admin.Crush.RemoveAsync(item, parent, force, cli.Token))
        );

    private static Command DefineAddBucket() =>
        Define(
            "add-bucket",
            "Create a bucket. If no location is given, the bucket becomes a new root.",
            Text("name", "Bucket name."),
            Text("type", "Bucket type, such as host or rack."),
            Location,
            (cli, name, type, location) =>
                cli.ShowAsync(cli.Admin.Crush.AddBucketAsync(name, type, location, cli.Token))
        );

    private static Command DefineRenameBucket() =>
        Define(
            "rename-bucket",
            "Rename a bucket. No data is moved.",
            Bucket,
            Text("new-name", "New name of the bucket."),
            (cli, bucket, name) => cli.ShowAsync(cli.Admin.Crush.RenameBucketAsync(bucket, name, cli.Token))
        );

    private static Command DefineSwapBucket() =>
        Define(
            "swap-bucket",
            "Swap the contents and names of two buckets.",
            Text("source", "Source bucket, such as a replacement host."),
            Text("target", "Bucket to swap with the source bucket."),
            Forced,
            (cli, source, target, force) =>
                cli.ShowAsync(cli.Admin.Crush.SwapBucketsAsync(source, target, force, cli.Token))
        );

    private static Command DefineReweight() =>
        Define(
            "reweight",
            "Set the CRUSH weight of an item and update the weights of its ancestors.",
            Item,
            Weight,
            Forced,
            (cli, item, weight, force) => cli.ShowAsync(cli.Admin.Crush.ReweightAsync(item, weight, force, cli.Token))
        );

    private static Command DefineReweightSubtree() =>
        Define(
            "reweight-subtree",
            "Set the CRUSH weight of every OSD below a bucket.",
            Bucket,
            Weight,
            Forced,
            (cli, bucket, weight, force) =>
                cli.ShowAsync(cli.Admin.Crush.ReweightSubtreeAsync(bucket, weight, force, cli.Token))
        );

    private static Command DefineReweightAll() =>
        Define(
            "reweight-all",
            "Recalculate the weight of every bucket as the sum of its items' weights.",
            Forced,
            (cli, force) => cli.ShowAsync(cli.Admin.Crush.ReweightAllAsync(force, cli.Token))
        );

    private static Command DefineWeightSetList() => Define("ls", "List weight sets by pool.", ListWeightSetsAsync);

    private static async Task ListWeightSetsAsync(Invocation cli)
    {
        IReadOnlyList<WeightSetInfo> sets = await cli.Admin.Crush.ListWeightSetsAsync(cli.Token);
        await ShowNames(cli, sets.Select(static set => set.Name));
    }

    private static Command DefineWeightSetDump() =>
        Define("dump", "Show the weight sets alongside the CRUSH weights.", DumpWeightSetsAsync);

    private static async Task DumpWeightSetsAsync(Invocation cli)
    {
        IReadOnlyList<WeightSetInfo> sets = await cli.Admin.Crush.ListWeightSetsAsync(cli.Token);
        await cli.Show(sets, static sets => sets.SelectMany(FormatWeightSet));
    }

    private static IEnumerable<string> FormatWeightSet(WeightSetInfo set)
    {
        List<object?[]> rows = [];
        foreach (WeightSetBucket bucket in set.Buckets)
        {
            foreach (WeightSetItem item in bucket.Items)
            {
                string weights = string.Join(' ', item.WeightSet.Select(static weight => $"{weight:0.00000}"));
                rows.Add([bucket.Name, item.Name, $"{item.Weight:0.00000}", weights]);
            }
        }

        return [set.Name, .. TextTable.Format("BUCKET|ITEM|WEIGHT|WEIGHT SET", rows, static cells => cells)];
    }

    private static Command DefineWeightSetCreate() =>
        Define(
            "create",
            "Create a weight set for a pool, initialized from the CRUSH weights.",
            PoolName,
            Text(
                    "mode",
                    "Weight set mode: "
                        + "flat (one weight per item) or positional (one weight per item and replica position)."
                )
                .OneOf("flat", "positional"),
            (cli, pool, mode) =>
                cli.ShowAsync(cli.Admin.Crush.CreateWeightSetAsync(pool, isPositional: mode == "positional", cli.Token))
        );

    private static Command DefineWeightSetCreateCompat() =>
        Define(
            "create-compat",
            "Create the compat weight set, which applies to all pools that have no weight set of their own.",
            cli => cli.ShowAsync(cli.Admin.Crush.CreateWeightSetAsync(CompatSet, isPositional: false, cli.Token))
        );

    private static Command DefineWeightSetReweight() =>
        Define(
            "reweight",
            "Set the weight of an item in a pool's weight set and update its ancestors.",
            PoolName,
            Item,
            PositionalWeights,
            Forced,
            (cli, pool, item, weights, force) =>
                cli.ShowAsync(cli.Admin.Crush.ReweightInSetAsync(pool, item, weights, force, cli.Token))
        );

    private static Command DefineWeightSetReweightCompat() =>
        Define(
            "reweight-compat",
            "Set the weight of an item in the compat weight set and update its ancestors.",
            Item,
            Weight,
            Forced,
            (cli, item, weight, force) =>
                cli.ShowAsync(cli.Admin.Crush.ReweightInSetAsync(CompatSet, item, [weight], force, cli.Token))
        );

    private static Command DefineWeightSetRemove() =>
        Define("rm", "Remove a pool's weight set.", PoolName, Forced, (cli, pool, force) =>
            cli.ShowAsync(cli.Admin.Crush.RemoveWeightSetAsync(pool, force, cli.Token))
        );

    private static Command DefineWeightSetRemoveCompat() =>
        Define("rm-compat", "Remove the compat weight set.", Forced, (cli, force) =>
            cli.ShowAsync(cli.Admin.Crush.RemoveWeightSetAsync(CompatSet, force, cli.Token))
        );

    private static Command DefineSetDeviceClass() =>
        Define(
            "set-device-class",
            "Set the device class of OSDs. To change an OSD's existing class, run 'rm-device-class' first.",
            Class,
            Osds,
            Forced,
            (cli, name, osds, force) => cli.ShowAsync(cli.Admin.Crush.SetDeviceClassAsync(name, osds, force, cli.Token))
        );

    private static Command DefineRemoveDeviceClass() =>
        Define("rm-device-class", "Remove the device class from OSDs.", Osds, Forced, (cli, osds, force) =>
            cli.ShowAsync(cli.Admin.Crush.RemoveDeviceClassAsync(osds, force, cli.Token))
        );

    private static Command DefineClassGroup() =>
        Group("class", "Manage device classes.", DefineClassList(), DefineClassRename());

    private static Command DefineClassList() => Define("ls", "List device classes.", ListClassesAsync);

    private static async Task ListClassesAsync(Invocation cli)
    {
        CrushMap map = await cli.Admin.Crush.GetMapAsync(cli.Token);
        await ShowNames(cli, map.Classes.Values);
    }

    private static Command DefineClassRename() =>
        Define(
            "rename",
            "Rename a device class, and update the OSDs and rules that use it.",
            Class,
            Text("new-name", "New name of the device class."),
            (cli, name, newName) => cli.ShowAsync(cli.Admin.Crush.RenameDeviceClassAsync(name, newName, cli.Token))
        );

    private static Command DefineRuleList() => Define("ls", "List CRUSH rules.", ListRulesAsync);

    private static async Task ListRulesAsync(Invocation cli)
    {
        CrushMap map = await cli.Admin.Crush.GetMapAsync(cli.Token);
        await ShowNames(cli, map.Rules.Values.Select(static rule => rule.Name));
    }

    private static Command DefineRuleCreate(string verb, string description, bool isErasure) =>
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
            (cli, name, root, domain, deviceClass) =>
                cli.ShowAsync(cli.Admin.Crush.CreateRuleAsync(name, root, domain, deviceClass, isErasure, cli.Token))
        );

    private static Command DefineRuleRemove() =>
        Define("rm", "Remove a CRUSH rule that is not used by any pool.", Rule, (cli, name) =>
            cli.ShowAsync(cli.Admin.Crush.RemoveRuleAsync(name, cli.Token))
        );

    private static Command DefineRuleRename() =>
        Define(
            "rename",
            "Rename a CRUSH rule.",
            Rule,
            Text("new-name", "New name of the rule."),
            (cli, name, newName) => cli.ShowAsync(cli.Admin.Crush.RenameRuleAsync(name, newName, cli.Token))
        );

    private static Command DefineTunables() =>
        Define(
            "tunables",
            "Set all CRUSH tunables to the values of a predefined profile.",
            Text("profile", "Tunables profile: legacy, argonaut, bobtail, firefly, hammer, jewel, optimal or default."),
            Forced,
            (cli, profile, force) => cli.ShowAsync(cli.Admin.Crush.SetTunablesAsync(profile, force, cli.Token))
        );

    private static Command DefineSetTunable() =>
        Define(
            "set-tunable",
            "Set a single CRUSH tunable.",
            Text("tunable", "Tunable name, such as choose_total_tries or chooseleaf_stable."),
            Value<int>("value", "New value of the tunable."),
            Forced,
            (cli, name, value, force) => cli.ShowAsync(cli.Admin.Crush.SetTunableAsync(name, value, force, cli.Token))
        );

    private static Command DefineShowTunables() =>
        Define("show-tunables", "Show the current CRUSH tunables.", ShowTunablesAsync);

    private static async Task ShowTunablesAsync(Invocation cli)
    {
        CrushMap map = await cli.Admin.Crush.GetMapAsync(cli.Token);
        IReadOnlyDictionary<string, string> tunables = CrushTunableNames
            .List(map.Tunables)
            .ToDictionary(static tunable => tunable.Name, static tunable => $"{tunable.Value}");
        await cli.Show(tunables, static all => all.Select(static tunable => $"{tunable.Key} {tunable.Value}"));
    }

    private static Command DefineTree() =>
        Define("tree", "Show the CRUSH hierarchy. Use 'cairn osd tree' to include OSD state.", ShowTreeAsync);

    private static async Task ShowTreeAsync(Invocation cli)
    {
        CrushMap map = await cli.Admin.Crush.GetMapAsync(cli.Token);
        await CrushFileCommands.ShowTree(cli, map);
    }

    private static CrushLocation[] ParseLocation(string[] pairs) =>
        [.. ParseSettings(pairs).Select(static pair => new CrushLocation(pair.Key, pair.Value))];

    private static Task ShowNames(Invocation cli, IEnumerable<string> names) =>
        cli.Show<IReadOnlyList<string>>([.. names], static all => all);
}
