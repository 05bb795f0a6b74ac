namespace Cairn.Cli.Shell;

/// <summary>
/// Handles the Ceph commands that users type out of habit. Commands with the same meaning in Cairn are translated and
/// run. If the meaning or the argument order differs, nothing is run and a hint names the Cairn command.
/// </summary>
/// <remarks>
/// In a pattern, <c>_</c> matches any single word that is not an option, and <c>$1</c> refers to the first such match.
/// A pattern matches the start of a command line, and the remainder is passed through. The longest match in either
/// table wins. No pattern may match a native Cairn command.
/// </remarks>
internal static class CephAliases
{
    private const string Wildcard = "_";

    private const string NoOrchestratorHint =
        "Cairn has no orchestrator. To set up a host, install the package and run 'cairn-bootstrap'; "
        + "the daemons are managed by systemd. See 'cairn host --help'";

    private const string ErasureHint = "use 'cairn pool create NAME --erasure K+M'; Cairn has no named profiles";
    private const string PoolRemovalHint =
        "use 'cairn pool rm NAME NAME --yes-i-really-mean-it' to remove a pool and all its objects";

    private const string ForcedMaintenanceHint =
        "use 'cairn host maintenance enter HOST --force', "
        + "which proceeds even if PGs would become inactive or quorum would be lost";

    internal static readonly IReadOnlyDictionary<string, string> Translations = new Dictionary<string, string>
    {
        ["-w"] = "watch",
        ["--watch"] = "watch",
        ["--status"] = "status",
        ["version"] = "--version",
        ["quorum_status"] = "mon stat",
        ["mon_status"] = "mon stat",
        ["mon dump"] = "mon stat",
        ["mon remove"] = "mon rm",
        ["mon set-addrs"] = "mon replace",
        ["df detail"] = "df",
        ["log last"] = "log --last 20",
        ["log last _"] = "log --last $1",
        ["config log"] = "log --type command config",
        ["config log _"] = "log --type command config --last $1",
        ["config ls"] = "config help",
        ["config get _ _"] = "config show $1 $2",
        ["config show-with-defaults"] = "config show --all",
        ["crash archive-all"] = "crash archive --all",
        ["crash ls-new"] = "crash ls",
        ["time-sync-status"] = "health detail",
        ["osd pool stats"] = "top",
        ["device ls"] = "host disks",
        ["device ls-by-host _"] = "host disks $1",
        ["node ls"] = "host ls",

        ["osd blacklist"] = "osd blocklist",
        ["osd deep-scrub _"] = "scrub --deep $1",
        ["osd repair _"] = "scrub --repair $1",
        ["osd scrub _"] = "scrub $1",
        ["osd df tree"] = "osd df",
        ["osd status"] = "osd df",
        ["osd lspools"] = "pool ls",
        ["osd purge"] = "osd rm",
        ["osd pause"] = "osd set pause",
        ["osd unpause"] = "osd unset pause",
        ["osd add-noout"] = "osd set-group noout",
        ["osd rm-noout"] = "osd unset-group noout",
        ["osd set-nearfull-ratio _"] = "osd set-ratios --nearfull $1",
        ["osd set-backfillfull-ratio _"] = "osd set-ratios --backfillfull $1",
        ["osd set-full-ratio _"] = "osd set-ratios --full $1",

        ["osd pool"] = "pool",
        ["osd pool ls detail"] = "pool ls --long",
        ["osd pool create _ _"] = "pool create $1 --pg-num $2",
        ["osd pool create _ _ _"] = "pool create $1 --pg-num $2",
        ["osd pool create _ _ _ replicated"] = "pool create $1 --pg-num $2",
        ["osd pool create _ _ _ replicated _"] = "pool create $1 --pg-num $2 --rule $4",
        ["osd pool delete _ _ --yes-i-really-really-mean-it"] = "pool rm $1 $2 --yes-i-really-mean-it",
        ["osd pool rm _ _ --yes-i-really-really-mean-it"] = "pool rm $1 $2 --yes-i-really-mean-it",
        ["osd pool set-quota _ max_bytes _"] = "pool set $1 quota_max_bytes $2",
        ["osd pool set-quota _ max_objects _"] = "pool set $1 quota_max_objects $2",
        ["osd pool get-quota _"] = "pool get $1",
        ["osd pool scrub _"] = "scrub $1",
        ["osd pool deep-scrub _"] = "scrub --deep $1",
        ["osd pool repair _"] = "scrub --repair $1",

        ["pg scrub _"] = "scrub $1",
        ["pg deep-scrub _"] = "scrub --deep $1",
        ["pg repair _"] = "scrub --repair $1",
        ["pg ls"] = "pg dump",
        ["pg ls _"] = "pg dump --state $1",
        ["pg ls-by-osd _"] = "pg dump --osd $1",
        ["pg ls-by-pool _"] = "pg dump --pool $1",
        ["pg _ query"] = "pg query $1",
        ["pg _ list_unfound"] = "pg query $1",
        ["pg _ mark_unfound_lost _"] = "pg mark-unfound-lost $1 $2",

        ["tell _ ops"] = "osd ops $1",
        ["tell _ dump_ops_in_flight"] = "osd ops $1",
        ["tell _ config show"] = "config show $1 --all",
        ["tell _ config diff"] = "config show $1",
        ["tell _ config get _"] = "config show $1 $2",
        ["tell _ mon_status"] = "mon stat",
        ["tell _ version"] = "versions",
        ["tell _ query"] = "pg query $1",

        ["orch host ls"] = "host ls",
        ["orch host maintenance"] = "host maintenance",
        ["orch host ok-to-stop"] = "osd ok-to-stop",
        ["orch host drain _"] = "osd drain $1",
        ["orch device ls"] = "host disks",
        ["orch osd rm _"] = "osd retire $1",
        ["orch osd rm _ --replace"] = "osd replace $1",
        ["orch osd rm status"] = "operation ls",
        ["orch ps"] = "versions",
        ["orch upgrade status"] = "versions",

        ["rados df"] = "df",
        ["rados lspools"] = "pool ls",
        ["rados list-inconsistent-obj _"] = "pg list-inconsistent $1",
        ["rados ls"] = "ls",
        ["rados -p _ ls"] = "ls -p $1",

        ["rbd"] = "volume",
        ["rbd list"] = "volume ls",
        ["rbd du"] = "volume info",
        ["rbd map"] = "volume attach",
        ["rbd unmap"] = "volume detach",
        ["rbd showmapped"] = "volume attached",
        ["rbd device map"] = "volume attach",
        ["rbd device unmap"] = "volume detach",
        ["rbd device list"] = "volume attached",
        ["rbd snap"] = "volume snapshot",
        ["rbd snap list"] = "volume snapshot ls",
        ["rbd snap rollback"] = "volume restore",
    };

    internal static readonly IReadOnlyDictionary<string, string> Hints = new Dictionary<string, string>
    {
        ["auth get-or-create"] =
            "use 'cairn auth add' to add a client, and 'cairn auth issue' to create its certificate",
        ["config reset"] =
            "use 'cairn log config' to see the history of changes, "
            + "and 'cairn config set' or 'cairn config rm' to revert one",
        ["mgr"] =
            "Cairn has no manager daemon: the monitors run the balancer and serve metrics. See 'cairn balancer status'",
        ["osd find"] = "use 'cairn osd tree' for the location of each OSD, and 'cairn osd dump' for its address",
        ["osd metadata"] = "use 'cairn host disks' to list OSD devices, and 'cairn versions' to list daemon versions",
        ["osd getmap"] =
            "use 'cairn osd dump' to show the OSD map, and 'cairn osd getcrushmap' to export the CRUSH map",
        ["osd ls"] = "use 'cairn osd tree' to list the OSDs",
        ["osd reweight-by-utilization"] =
            "the balancer evens out OSD utilization; see 'cairn balancer status' and 'cairn osd balance'",
        ["osd pool delete"] = PoolRemovalHint,
        ["osd pool rm"] = PoolRemovalHint,
        ["osd pool application"] = "Cairn pools do not need an application tag",
        ["osd erasure-code-profile"] = ErasureHint,
        ["osd pool create _ erasure"] = ErasureHint,
        ["osd pool create _ _ erasure"] = ErasureHint,
        ["osd pool create _ _ _ erasure"] = ErasureHint,
        ["pg dump_stuck"] =
            "use 'cairn health detail' to list unhealthy PGs, or 'cairn pg dump --state peering' to filter by state",
        ["tell"] =
            "use 'cairn osd ops' and 'cairn config show' to query a daemon, and 'cairn config set' to configure it",
        ["tell _ config set"] =
            "use 'cairn config set osd.3 NAME VALUE', "
            + "which takes effect immediately and persists until you run 'cairn config rm'",
        ["tell _ injectargs"] =
            "use 'cairn config set osd.3 NAME VALUE', "
            + "which takes effect immediately and persists until you run 'cairn config rm'",
        ["tell _ bench"] =
            "use 'cairn bench write' to benchmark a pool, "
            + "or 'cairn-osd store bench' to benchmark the disk of a stopped OSD",
        ["orch"] = NoOrchestratorHint,
        ["cephadm"] = NoOrchestratorHint,
        ["orch host rm"] = "use 'cairn host rm HOST' to drain and remove all OSDs of a host",
        ["orch host maintenance enter _ --force"] = ForcedMaintenanceHint,
        ["orch host maintenance enter --force"] = ForcedMaintenanceHint,
        ["orch apply osd"] =
            "run 'cairn-bootstrap-osd --all' on each host to create OSDs on all available disks; "
            + "'cairn host disks' lists the disks",
        ["orch daemon add osd"] = "run 'cairn-bootstrap-osd --block /dev/sdb' on the disk's host to create an OSD",
        ["orch device zap"] = "run 'cairn-zap-disk /dev/sdb' on the disk's host to wipe the disk",
        ["rados"] =
            "use 'cairn put', 'cairn get', 'cairn ls', 'cairn stat' and 'cairn rm' for objects; "
            + "note that put takes the file name first",
        ["rados bench"] = "use 'cairn bench write -p POOL' to benchmark a pool",
        ["rbd create"] =
            "use 'cairn volume create POOL/NAME 20G' to create a volume; a size without a unit is in bytes",
        ["rbd resize"] =
            "use 'cairn volume resize POOL/NAME 30G' to resize a volume; a size without a unit is in bytes",
        ["rbd pool init"] = "pools do not need to be initialized for volumes; run 'cairn volume create' directly",
        ["rbd snap purge"] = "use 'cairn volume snapshot rm' to remove snapshots by name",
        ["rbd lock rm"] = "use 'cairn volume break-lock POOL/NAME' to break the exclusive lock and fence its owner",
        ["rbd snap protect"] = "snapshots do not need to be protected; run 'cairn volume clone' directly",
        ["rbd trash mv"] =
            "use 'cairn volume rm POOL/NAME', "
            + "which keeps the volume in the trash for a week (see --retention) before deleting it",
        ["rbd export"] =
            "use 'cairn volume export POOL/NAME FILE'; note that this command overwrites FILE if it exists",
        ["rbd export-diff"] = "use 'cairn volume export-diff POOL/NAME@NEW --from OLD FILE' to export a diff",
        ["rbd import-diff"] = "use 'cairn volume import-diff FILE POOL/NAME' to apply a diff",
    };

    /// <returns>The Cairn equivalent of a Ceph command line, or null if it has none.</returns>
    public static string[]? Translate(string[] args)
    {
        (string[] globals, string[] words) = SplitGlobalOptions(args);
        string? pattern = FindPattern(words);
        if (pattern is null || !Translations.TryGetValue(pattern, out string? translation))
        {
            return null;
        }

        string[] parts = pattern.Split(' ');
        string[] matched = words[..parts.Length];
        string[] remainder = words[parts.Length..];

        string[] captures = [.. matched.Where((_, i) => parts[i] == Wildcard)];
        IEnumerable<string> translated = translation.Split(' ').Select(word => Substitute(word, captures));
        return [.. globals, .. translated, .. remainder];
    }

    /// <returns>A hint for a Ceph command line that has no translation, or null for any other command line.</returns>
    public static string? FindHint(string[] args)
    {
        string[] words = SplitGlobalOptions(args).Arguments;
        string? pattern = FindPattern(words);
        return pattern is null ? null : Hints.GetValueOrDefault(pattern);
    }

    /// <summary>Replaces a reference such as <c>$1</c> with the word that its wildcard matched.</summary>
    private static string Substitute(string word, string[] captures)
    {
        if (word[0] != '$')
        {
            return word;
        }

        int index = word[1] - '1';
        return captures[index];
    }

    /// <summary>
    /// Splits the leading global options from the command, and maps Ceph's "daemon" prefix to its remote equivalent.
    /// </summary>
    private static (string[] Globals, string[] Arguments) SplitGlobalOptions(string[] args)
    {
        int commandStart = FindCommandStart(args);
        string[] globals = args[..commandStart];
        string[] arguments = args[commandStart..];
        if (arguments is ["daemon", .. var rest])
        {
            arguments = ["tell", .. rest];
        }

        return (globals, arguments);
    }

    /// <summary>Returns the index of the first word after the leading global options and their values.</summary>
    private static int FindCommandStart(string[] args)
    {
        int index = 0;
        while (index < args.Length)
        {
            string name = args[index].Split('=')[0];
            bool isGlobalOption = GlobalOptions.All.Any(option => option.Name == name || option.Aliases.Contains(name));
            if (!isGlobalOption)
            {
                return index;
            }

            // An option is either one word, as in --format=json, or two, as in --format json.
            bool hasSeparateValue = name == args[index];
            index += hasSeparateValue ? 2 : 1;
        }

        return args.Length;
    }

    /// <summary>
    /// Finds the longest matching pattern. Of two equally long patterns, the one with fewer wildcards wins.
    /// </summary>
    private static string? FindPattern(string[] words)
    {
        IEnumerable<string> patterns = Translations.Keys.Concat(Hints.Keys);
        return patterns.Where(pattern => IsMatch(pattern, words)).MaxBy(GetPrecedence);
    }

    private static bool IsMatch(string pattern, string[] words)
    {
        string[] parts = pattern.Split(' ');
        if (parts.Length > words.Length)
        {
            return false;
        }

        for (int i = 0; i < parts.Length; i++)
        {
            bool matches = parts[i] == Wildcard ? !words[i].StartsWith('-') : parts[i] == words[i];
            if (!matches)
            {
                return false;
            }
        }

        return true;
    }

    private static (int Words, int LiteralWords) GetPrecedence(string pattern)
    {
        string[] parts = pattern.Split(' ');
        return (parts.Length, parts.Count(static part => part != Wildcard));
    }
}
