using System.Text;
using Cairn.Admin;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;

namespace Cairn.Cluster.Tests.Permissions;

/// <summary>
/// Calls every entry of the authorization table with every kind of key, and generates docs/permissions.md from the
/// results. A change of anyone's rights therefore fails this test until it appears on that page.
/// </summary>
public sealed class PermissionMatrixTests
{
    private const string Preamble = """
        # Permissions

        This page lists the calls that each kind of key can make. A test sends every call with every key to a real monitor and OSD, and
        generates the page from their answers. To regenerate it, run
        `CAIRN_REWRITE_DOCS=1 scripts/test Cluster -- --filter-class '*PermissionMatrixTests'`.

        A key that is not named for a call is denied, and so is every call that is not listed. **Limited** means that the key can make the
        call only for some targets or arguments: for example, for its own pool or OSD, or without `--force`. See
        [Assign a role](keys.md#assign-a-role) and [Control access to volumes](volumes.md#control-access-to-volumes) for these limits.

        The calls of `HostVolumes`, which attach and freeze volumes, accept no key. They are served only on a Unix socket, whose file
        permissions control access.

        ## Keys

        The services have the capabilities that their setup commands or guides give them, here for the pool `vms`.

        | Key | Entity | `mon` | `osd` |
        |---|---|---|---|

        """;

    [Fact]
    public async Task The_guide_lists_what_each_key_can_do()
    {
        string root = FindRoot();
        await using TestCluster cluster = await TestCluster.StartAsync(
            mons: 1,
            osds: 1,
            "osd_pool_default_size=1",
            "osd_pool_default_pg_num=1"
        );
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, ClientCaps.Administrator));
        await TestKeys.SetUpAsync(cluster, admin, root);
        await using CairnClient client = await cluster.ConnectAsync();
        TestKey[] keys = TestKeys.Connect(CairnConfig.Load(cluster.ConfPath, ClientCaps.Administrator), client.Map);

        string expected;
        try
        {
            expected = await CreatePageAsync(keys, client.Map).WaitAsync(Hang.Limit);
        }
        finally
        {
            foreach (TestKey key in keys)
            {
                key.Dispose();
            }
        }

        string path = Path.Combine(root, "docs/permissions.md");
        if (Environment.GetEnvironmentVariable("CAIRN_REWRITE_DOCS") == "1")
        {
            await File.WriteAllTextAsync(path, expected);
        }

        Assert.Equal(expected, await File.ReadAllTextAsync(path));
    }

    private static async Task<string> CreatePageAsync(TestKey[] keys, OsdMap map)
    {
        string volumeNamespace = map.Namespaces.Keys.Single().Name;
        using DataPlaneEntries dataPlane = new(map, volumeNamespace);
        SessionStamp stamp = await CommandEntries.GetStampAsync(keys[0]);

        // The OSD answers an administrator's operation only once it has the map, which contains all of the keys.
        await dataPlane.ListSteps().First().TryAsync(keys[0]);
        string steps = await TryAllAsync(keys, dataPlane.ListSteps());
        Section[] sections =
        [
            new("Monitor calls", RpcEntries.List(MonitorService.Descriptor, static key => key.Monitor))
            {
                Note =
                    "`SubmitCommand` needs the rights of its command. "
                    + "`Preview` shows a command's effect only to a key that can send it.",
            },
            new("Certificate calls", RpcEntries.List(CertificateService.Descriptor, static key => key.Monitor))
            {
                Note =
                    "These need no key, because the request contains a join token, "
                    + "or a certificate that has not been revoked.",
            },
            new("Monitor commands", CommandEntries.ListClusterCommands()),
            new("Volume commands", CommandEntries.ListVolumeCommands(map, stamp))
            {
                Note =
                    "A key with a volume profile can use each command only on its own volumes, "
                    + "even where it is not marked as limited.",
            },
            new("Operation commands", CommandEntries.ListOperationCommands())
            {
                Note =
                    "Each applies only to the operations that the key has started, "
                    + "or whose volumes or service it can access.",
            },
            new("OSD calls", RpcEntries.List(OsdAdmin.Descriptor, static key => key.Osd)),
            new("Object service calls", RpcEntries.List(ObjectService.Descriptor, static key => key.Osd))
            {
                Note = "`Operate` and `List` also need the rights of their [steps](#object-steps).",
            },
            new("Data-plane frames", dataPlane.ListFrames())
            {
                Note =
                    "An operation also needs the rights of its [steps](#object-steps).\n"
                    + "An OSD sends PG messages only under its own ID, but they can reach the data of any pool.",
            },
        ];

        StringBuilder page = new(Preamble);
        foreach (TestKey key in keys)
        {
            page.Append(DescribeKey(key, map));
        }

        foreach (Section section in sections)
        {
            string note = section.Note is null ? "" : section.Note + "\n\n";
            string table = await TryAllAsync(keys, section.Entries);
            page.Append($"\n## {section.Title}\n\n{note}{table}");
        }

        return $"{page}\n## Object steps\n\n{steps}";
    }

    private static string DescribeKey(TestKey key, OsdMap map)
    {
        ClientCaps caps = ClientCaps.Get(map, $"{key.Entity}");
        string entity = key.User is null ? $"`{key.Entity}`" : $"`{key.Entity}` as `{key.User}`";
        return $"| {key.Kind} | {entity} | {FormatCaps(caps.Mon)} | {FormatCaps(caps.Osd)} |\n";
    }

    private static string FormatCaps(string caps) => caps.Length == 0 ? "" : $"`{caps}`";

    /// <summary>Tries each entry with each key, and returns a table with one row for each distinct result.</summary>
    private static async Task<string> TryAllAsync(TestKey[] keys, IEnumerable<Entry> entries)
    {
        List<(string Name, string Cells)> results = [];
        foreach (Entry entry in entries)
        {
            Outcome[] outcomes = await Task.WhenAll(keys.Select(entry.TryAsync));
            string allowed = ListKeys(keys, outcomes, Outcome.Allowed);
            string limited = ListKeys(keys, outcomes, Outcome.Limited);
            results.Add((entry.Name, $"{allowed} | {limited}"));
        }

        StringBuilder table = new("| Calls | Allowed | Limited |\n|---|---|---|\n");
        foreach (IGrouping<string, string> row in results.GroupBy(static r => r.Cells, static r => $"`{r.Name}`"))
        {
            table.Append($"| {string.Join(", ", row)} | {row.Key} |\n");
        }

        return table.ToString();
    }

    private static string ListKeys(TestKey[] keys, Outcome[] outcomes, Outcome wanted)
    {
        string[] matching = [.. keys.Where((_, i) => outcomes[i] == wanted).Select(static key => key.Kind)];
        string[] others = [.. keys.Select(static key => key.Kind).Except(matching)];
        if (others.Length == 0)
        {
            return "All keys";
        }

        bool isShorterAsExceptions = others.Length < matching.Length / 2;
        return isShorterAsExceptions ? $"All **except** {string.Join(", ", others)}" : string.Join(", ", matching);
    }

    private static string FindRoot()
    {
        string root = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(root, "Cluster.sln")))
        {
            root = Path.GetDirectoryName(root)!;
        }

        return root;
    }

    private sealed record Section(string Title, IEnumerable<Entry> Entries)
    {
        public string? Note { get; init; }
    }
}
