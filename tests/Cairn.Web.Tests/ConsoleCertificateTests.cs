using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json.Nodes;

namespace Cairn.Web.Tests;

/// <summary>Tests the certificate for HTTPS that <c>cairn web setup</c> creates.</summary>
[Collection(nameof(ConsoleCollection))]
public sealed class ConsoleCertificateTests(ConsoleFixture fixture)
{
    [Fact]
    public async Task The_console_serves_a_self_signed_certificate_that_cannot_vouch_for_others()
    {
        string setup = await fixture.Cluster.CairnAsync("web", "setup");

        using X509Certificate2 served = await FetchCertificateAsync(new Uri(fixture.Console.Url));

        Assert.Equal(served.Subject, served.Issuer);
        Assert.False(served.Extensions.OfType<X509BasicConstraintsExtension>().Single().CertificateAuthority);
        Assert.Contains(served.GetCertHashString(HashAlgorithmName.SHA256), setup.Replace(":", ""));
        Assert.DoesNotContain("client.admin", setup);

        // Health warns on the basis of the expiry that the console reports.
        long expiryUnixMs = new DateTimeOffset(served.NotAfter).ToUnixTimeMilliseconds();
        await Hang.UntilAsync(
            () => fixture.Cluster.CairnAsync("service", "ls", "--format", "json"),
            services => services.Contains($"{expiryUnixMs}")
        );
    }

    [Fact]
    public async Task A_repeated_setup_replaces_the_certificate_only_if_it_is_unsuitable()
    {
        string directory = Path.Combine(fixture.Cluster.DataDirectory, "console-keys");
        string first = await SetUpAsync("--host", "b.example.com", "--host", "10.0.0.1");
        Assert.Equal(first, await SetUpAsync());
        Assert.Equal(first, await SetUpAsync("--host", "10.0.0.1", "--host", "b.example.com"));

        string renamed = await SetUpAsync("--host", "c.example.com");
        Assert.NotEqual(first, renamed);

        // A kill between the two renames leaves a key that does not match the certificate.
        string keyPath = Path.Combine(directory, "console.key");
        File.Copy(Path.Combine(directory, "client.cairn-web.key"), keyPath, overwrite: true);
        Assert.NotEqual(renamed, await SetUpAsync("--host", "c.example.com"));
        Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(keyPath));

        // The cluster's CA does not vouch for the console's names.
        string clientPath = Path.Combine(directory, "client.cairn-web.crt");
        using X509Certificate2 client = X509CertificateLoader.LoadCertificateFromFile(clientPath);
        Assert.False(client.MatchesHostname("b.example.com"));

        async Task<string> SetUpAsync(params string[] options)
        {
            string[] command = ["web", "setup", "--output-dir", directory, "--format", "json", .. options];
            string output = await fixture.Cluster.CairnAsync(command);
            return (string)JsonNode.Parse(output)!["fingerprint"]!;
        }
    }

    private static async Task<X509Certificate2> FetchCertificateAsync(Uri address)
    {
        using TcpClient connection = new();
        await connection.ConnectAsync(address.Host, address.Port);
        await using SslStream tls = new(connection.GetStream(), false, static (_, _, _, _) => true);
        await tls.AuthenticateAsClientAsync(address.Host);
        return X509CertificateLoader.LoadCertificate(tls.RemoteCertificate!.GetRawCertData());
    }
}
