namespace Cairn.Cli.Shell;

/// <summary>
/// What people who know Ceph type by habit. Words that mean the same here are translated, and work. Where the meaning or the order of the
/// arguments differs, nothing is done, and the answer says what to type.
/// </summary>
/// <remarks>
/// In a pattern, <c>_</c> stands for any one word that is no option, and <c>$1</c> for the first of these. A pattern fits the beginning of
/// a command line, and the rest is passed on. The longest pattern of both tables counts. None may fit a command of our own.
/// </remarks>
internal static class CephWords
{
    private const string NoOrchestrator =
        "Cairn has no orchestrator. Packages, cairn-bootstrap-mon and cairn-bootstrap-osd install a host, and systemd runs its daemons; "
        + "see 'cairn host --help'";

    private const string RemovalOfPool = "'cairn pool rm NAME NAME' removes a pool with all its objects";

    private const string ForcedMaintenance = "'cairn host maintenance enter HOST --force' goes on even if PGs or the quorum will stop";

    internal static readonly IReadOnlyDictionary<string, string> Same = new Dictionary<string, string>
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
        ["config log"] = "log --what command config",
        ["config log _"] = "log --what command config --last $1",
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
        ["osd pool delete _ _ --yes-i-really-really-mean-it"] = "pool rm $1 $2",
        ["osd pool rm _ _ --yes-i-really-really-mean-it"] = "pool rm $1 $2",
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
        ["orch ps"] = "versions",
        ["orch upgrade status"] = "versions",

        ["rados df"] = "df",
        ["rados lspools"] = "pool ls",
        ["rados list-inconsistent-obj _"] = "pg list-inconsistent $1",
        ["rados ls"] = "ls",
        ["rados -p _ ls"] = "ls -p $1",

        ["rbd"] = "volume",
        ["rbd list"] = "volume ls",
        ["rbd status"] = "volume info",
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

    internal static readonly IReadOnlyDictionary<string, string> Other = new Dictionary<string, string>
    {
        ["auth get-or-create"] = "'cairn auth add' lets a client in, and 'cairn auth issue' makes its certificate",
        ["config reset"] = "'cairn log config' shows what was set when, and 'cairn config set' or 'cairn config rm' takes it back",
        ["mgr"] = "Cairn has no manager: the monitors balance and serve metrics. See 'cairn balancer status'",
        ["osd find"] = "'cairn osd tree' shows where each OSD is, and 'cairn osd dump' its address",
        ["osd metadata"] = "'cairn host disks' shows the disks of the OSDs, and 'cairn versions' their programs",
        ["osd getmap"] = "'cairn osd dump' shows the map, and 'cairn osd getcrushmap' fetches its CRUSH part",
        ["osd ls"] = "'cairn osd tree' lists the OSDs",
        ["osd reweight-by-utilization"] = "the balancer evens out how full OSDs are: 'cairn balancer status', 'cairn osd balance'",
        ["osd pool delete"] = RemovalOfPool,
        ["osd pool rm"] = RemovalOfPool,
        ["osd pool application"] = "pools need not be told what they are for",
        ["osd pool create _ erasure"] = "pools are replicated: there is no erasure coding",
        ["osd pool create _ _ erasure"] = "pools are replicated: there is no erasure coding",
        ["osd pool create _ _ _ erasure"] = "pools are replicated: there is no erasure coding",
        ["pg dump_stuck"] = "'cairn health detail' names the PGs that are not well, and 'cairn pg dump --state peering' lists one kind",
        ["tell"] = "daemons are asked by 'cairn osd ops' and 'cairn config show', and told by 'cairn config set'",
        ["tell _ config set"] = "'cairn config set osd.3 NAME VALUE' holds at once, and until 'cairn config rm' ends it",
        ["tell _ injectargs"] = "'cairn config set osd.3 NAME VALUE' holds at once, and until 'cairn config rm' ends it",
        ["tell _ bench"] = "'cairn bench write' measures a pool; cairn-osd store bench measures the disk of an OSD that is stopped",
        ["orch"] = NoOrchestrator,
        ["cephadm"] = NoOrchestrator,
        ["orch host rm"] = "'cairn host rm HOST' moves the data of all its OSDs away, and removes them",
        ["orch host maintenance enter _ --force"] = ForcedMaintenance,
        ["orch host maintenance enter --force"] = ForcedMaintenance,
        ["orch apply osd"] = "on each host, cairn-bootstrap-osd --all makes OSDs of all free disks; 'cairn host disks' lists them",
        ["orch daemon add osd"] = "on its host, cairn-bootstrap-osd --block /dev/sdb makes an OSD of a disk",
        ["orch device zap"] = "on its host, cairn-zap-disk /dev/sdb wipes a disk",
        ["orch osd rm status"] = "'cairn osd retire' runs until it is done, and says what it waits for",
        ["rados"] = "objects are handled by 'cairn put', 'cairn get', 'cairn ls', 'cairn stat' and 'cairn rm'; put takes the file first",
        ["rados bench"] = "'cairn bench write -p POOL' measures a pool",
        ["rbd create"] = "'cairn volume create POOL/NAME 20G' makes a volume; a size without a unit is bytes",
        ["rbd resize"] = "'cairn volume resize POOL/NAME 30G' changes its size; a size without a unit is bytes",
        ["rbd pool init"] = "pools need not be prepared for volumes: go on with 'cairn volume create'",
        ["rbd snap purge"] = "'cairn volume snapshot rm' removes the snapshots that you name",
        ["rbd snap protect"] = "snapshots need no protection: go on with 'cairn volume clone'",
        ["rbd trash mv"] = "'cairn volume rm POOL/NAME' keeps a volume in the trash for a week, or for --keep, and then removes it",
        ["rbd export"] = "'cairn volume export POOL/NAME FILE' copies a volume, and overwrites a file that is there",
        ["rbd export-diff"] = "'cairn volume export POOL/NAME@NEW --from OLD FILE' writes what has changed",
        ["rbd import-diff"] = "'cairn volume import FILE POOL/NAME' also takes what has changed",
    };

    /// <returns>The Cairn equivalent of a Ceph command line, or null if it has none.</returns>
    public static string[]? Translate(string[] args)
    {
        (string[] globals, string[] words) = Divide(args);
        if (Find(words) is not { } pattern || !Same.TryGetValue(pattern, out string? ours))
        {
            return null;
        }

        string[] parts = pattern.Split(' ');
        string[] given = [.. words.Where((_, at) => at < parts.Length && parts[at] == "_")];
        return [.. globals, .. ours.Split(' ').Select(word => word[0] == '$' ? given[word[1] - '1'] : word), .. words[parts.Length..]];
    }

    /// <returns>Advice for a Ceph command line that has no translation, or null for any other command line.</returns>
    public static string? Advise(string[] args) => Find(Divide(args).Words) is { } pattern ? Other.GetValueOrDefault(pattern) : null;

    /// <summary>Takes the options of all commands off the front. "daemon" is "tell" on the daemon's own host.</summary>
    private static (string[] Globals, string[] Words) Divide(string[] args)
    {
        int at = 0;
        while (at < args.Length && args[at].Split('=')[0] is var name
            && GlobalOptions.All.Any(o => o.Name == name || o.Aliases.Contains(name)))
        {
            at = Math.Min(at + (name == args[at] ? 2 : 1), args.Length);
        }

        return (args[..at], args[at..] is ["daemon", .. var rest] ? ["tell", .. rest] : args[at..]);
    }

    /// <summary>If two patterns are equally long, the one with fewer wildcards wins.</summary>
    private static string? Find(string[] words) => Same.Keys.Concat(Other.Keys)
        .Where(pattern => pattern.Split(' ') is var parts && parts.Length <= words.Length
            && parts.Zip(words).All(static pair => pair.First == "_" ? !pair.Second.StartsWith('-') : pair.First == pair.Second))
        .MaxBy(static pattern => (pattern.Split(' ').Length, -pattern.Split(' ').Count(static part => part == "_")));
}
