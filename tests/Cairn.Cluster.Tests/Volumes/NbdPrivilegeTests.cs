using System.Runtime.InteropServices;
using System.Security.Cryptography.X509Certificates;
using Cairn.Cluster.Tests.Harness;
using Cairn.Security;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>A <c>cairn-nbd</c> that is started as root serves its clients as another user.</summary>
public sealed class NbdPrivilegeTests
{
    private const string User = "64050";
    private const string Caps = "profile volumes pool=vms";

    private static readonly string[] AsUser = ["--reuid", User, "--regid", User, "--clear-groups"];

    [Fact]
    public async Task The_server_has_no_privileges_and_only_its_own_key_which_stays_up_to_date()
    {
        await SkipUnlessUserCanRunCairnAsync();
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.CreatePoolAsync("vms", size: 1, pgs: 1);
        await cluster.CairnAsync("volume", "create", "vms/db", "1M");
        await cluster.CairnAsync("auth", "add", "client.hv", "mon", Caps, "osd", Caps);
        await cluster.CairnAsync("auth", "issue", "client.hv");

        string socket = Path.Combine(cluster.DataDirectory, "nbd.sock");
        string[] write = ["-f", "raw", "-c", "write 0 4k", $"nbd+unix:///vms/db?socket={socket}"];
        string[] options = ["--id", "hv", "--user", User];
        string copy;
        await using (NbdServerProcess server = await NbdServerProcess.StartAsync(cluster.ConfPath, socket, options))
        {
            await VolumeCluster.RunAsync("qemu-io", write);
            AssertUnprivileged(server.Process.Id);

            copy = FindKeyCopy(server.Process.Id);
            IEnumerable<string?> files = Directory.GetFiles(copy).Select(Path.GetFileName);
            Assert.Equal(["ca.crt", "client.hv.crt", "client.hv.key"], files.Order());
            ProcessResult theft = await VolumeCluster.TryRunAsync(
                "setpriv",
                [.. AsUser, "cat", $"{copy}/client.hv.key"]
            );
            Assert.Contains("Permission denied", theft.Error, StringComparison.Ordinal);

            // This revokes the key with which the server has started.
            await cluster.CairnAsync("auth", "issue", "client.hv", "--yes-i-really-mean-it");
            await Hang.UntilAsync(async () => (await VolumeCluster.TryRunAsync("qemu-io", write)).ExitCode == 0);

            // After two steps, the new CA issues the certificates. The server's next start needs one from it.
            string tls = Path.Combine(cluster.DataDirectory, "tls");
            await cluster.CairnAsync("auth", "rotate-ca");
            await cluster.CairnAsync("auth", "rotate-ca", "--yes-i-really-mean-it");
            string newCa = TrustedCas.Read(tls).Current.Subject;
            await Hang.UntilAsync(() => Task.FromResult(ReadIssuer($"{tls}/client.hv.crt") == newCa));
        }

        await Hang.UntilAsync(() => Task.FromResult(!Directory.Exists(copy)));
    }

    private static async Task SkipUnlessUserCanRunCairnAsync()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "requires root");

        // A managed build loads its assemblies when it first needs them.
        foreach (string directory in new[] { AppContext.BaseDirectory, RuntimeEnvironment.GetRuntimeDirectory() })
        {
            ProcessResult listing = await VolumeCluster.TryRunAsync("setpriv", [.. AsUser, "ls", directory]);
            Assert.SkipUnless(listing.ExitCode == 0, $"requires that all users can read {directory}");
        }
    }

    private static void AssertUnprivileged(int process)
    {
        string[] status = File.ReadAllLines($"/proc/{process}/status");
        Assert.Contains($"Uid:\t{User}\t{User}\t{User}\t{User}", status);
        Assert.Contains($"Gid:\t{User}\t{User}\t{User}\t{User}", status);
        Assert.Contains("CapPrm:\t0000000000000000", status);
    }

    private static string FindKeyCopy(int process) =>
        new DirectoryInfo($"/proc/{process}/fd")
            .GetFileSystemInfos()
            .Select(static descriptor => descriptor.LinkTarget ?? "")
            .Single(static target => target.EndsWith("/tls", StringComparison.Ordinal));

    private static string ReadIssuer(string path)
    {
        using X509Certificate2 certificate = X509CertificateLoader.LoadCertificateFromFile(path);
        return certificate.Issuer;
    }
}
