using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Documentation;

/// <summary>Checks that the commands in the documentation work when run from top to bottom on a fresh host.</summary>
public sealed class MarkdownPageTests
{
    // Shell commands that run after the last page, and check what its commands have left behind.
    private const string ReadmeResults = """
        [[ $(cairn mon stat) == "3 daemons"* ]]
        [[ $(cairn auth get client.host3) == *"profile volumes pool=disks"* ]]
        [[ $(findmnt -no FSTYPE /mnt) == ext4 ]]
        (( $(cairn volume info disks/db --format json | sed -nE 's/.*"written": *([0-9]+).*/\1/p') > 0 ))
        """;

    private const string OperationsResults = """
        cairn get -p data hostname - | cmp - /etc/hostname
        [[ $(cairn mon stat) == "3 daemons"* ]]
        [[ $(cairn osd tree) != *osd.4* && $(cairn osd tree) == *osd.5* ]]
        [[ $(cairn auth ls) != *client.backup* && $(cairn auth ls) == *client.host1* ]]
        [[ $(findmnt -no FSTYPE /srv/files) == ext4 ]]
        [[ $(cairn volume snapshot ls vms/db) == *monday* && $(cairn volume ls vms) == *test* ]]
        """;

    private const string KeysResults = """
        cairn get -p data hostname - | cmp - /etc/hostname
        [[ $(cairn auth ls) == *client.web* && $(cairn osd tree) == *osd.5* ]]
        [[ $(grep -c 'BEGIN CERTIFICATE' /etc/cairn/tls/ca.crt) == 1 ]]
        [[ $(cairn health detail) != *OSDMAP_FLAGS* ]]
        """;

    private const string BackupResults = """
        [[ $(cairn volume ls vms) == *db-restored* && $(stat -c %s db.raw) == 1073741824 ]]
        [[ $(cairn backup status) == *vms/db*standard* && -z $(find /srv/backups -name '*.start') ]]
        """;

    [Fact]
    public Task The_commands_in_the_README_work() => RunAsync("README.md");

    [Theory]
    [Soak]
    [InlineData("docs/operations.md until Check cluster status", "docs/health.md", "docs/keys.md", "docs/linked.md")]
    [InlineData("docs/operations.md until Check cluster status", "docs/backups.md")]
    [InlineData("docs/operations.md until Check cluster status", "docs/virtual-machines.md")]
    public Task The_commands_in_the_documentation_work(params string[] pages) => RunAsync(pages);

    internal static Task RunAsync(params string[] pages) =>
        RunOnFreshHostAsync(root => $"{PageScript.Generate(root, pages)}at=results\n{GetResultChecks(pages)}\n");

    /// <summary>Runs a script as root in the sandbox.</summary>
    /// <param name="getScript">Returns the script's text for the root directory of the repository.</param>
    internal static async Task RunOnFreshHostAsync(Func<string, string> getScript)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "creating an isolated host requires root");
        ClusterLimit.RecordStart();
        string root = AppContext.BaseDirectory;
        while (!File.Exists(Path.Combine(root, "Cluster.sln")))
        {
            root = Path.GetDirectoryName(root)!;
        }

        DirectoryInfo work = Directory.CreateTempSubdirectory("cairn-pages-");
        try
        {
            string script = Path.Combine(work.FullName, "script");
            await File.WriteAllTextAsync(script, getScript(root));
            ProcessResult run = await CairnExecutable.RunAsync(
                Path.Combine(AppContext.BaseDirectory, "Documentation/host"),
                [Path.GetDirectoryName(CairnExecutable.GetPath("cairn"))!, root, work.FullName, script],
                Timers
                    .With([])
                    .Select(static s => s.Split('='))
                    .ToDictionary(static s => $"CAIRN_{s[0].ToUpperInvariant()}", static s => s[1])
            );
            TestContext.Current.TestOutputHelper?.WriteLine(run.Output);
            Assert.True(run.ExitCode == 0, run.Error);
        }
        finally
        {
            work.Delete(recursive: true);
        }
    }

    /// <returns>The shell commands that check what the commands of these pages have done.</returns>
    private static string GetResultChecks(string[] pages)
    {
        if (pages.Length == 1)
        {
            return ReadmeResults;
        }

        if (pages.Contains("docs/keys.md"))
        {
            return KeysResults;
        }

        if (pages.Contains("docs/backups.md"))
        {
            return BackupResults;
        }

        if (pages.Contains("docs/virtual-machines.md"))
        {
            return "openssl verify -CAfile db-tls/ca-cert.pem db-tls/client-cert.pem";
        }

        return OperationsResults;
    }
}

/// <summary>The longest script has its own class, so that it runs in parallel with the others.</summary>
[Soak]
public sealed class OperationsPageTests
{
    [Fact]
    public Task The_commands_in_the_operations_disasters_and_volumes_guides_work() =>
        MarkdownPageTests.RunAsync("docs/operations.md", "docs/disasters.md", "docs/volumes.md");
}
