using System.Diagnostics;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Web;

/// <summary>Tests the console with an identity provider. Its API is tested in Cairn.Web.Tests.</summary>
[Collection(nameof(BrowserIsolation))]
public sealed class ConsoleProcessTests(SharedCluster shared)
{
    [Fact]
    [Soak]
    public async Task OpenID_Connect_admits_the_listed_users_for_as_long_as_they_are_listed()
    {
        TestCluster cluster = await shared.GetAsync();
        await cluster.CairnAsync("auth", "add", "client.web-viewer", "mon", "profile viewer");
        string issuer = $"http://{cluster.Address}:7000";
        string settings = Path.Combine(cluster.DataDirectory, "oidc.json");
        void Admit(string users)
        {
            File.WriteAllText(
                $"{settings}.new",
                $$"""{"issuer": "{{issuer}}", "client_id": "c", "client_secret": "s", "users": { {{users}} } }"""
            );
            File.Move($"{settings}.new", settings, overwrite: true);
        }

        string[] listed = ["alice", "unverified", "split", "split-array"];
        Admit(string.Join(',', listed.Select(static u => $"\"{u}@example.com\": \"client.web-viewer\"")));
        await using ConsoleProcess console = await new ConsoleProcess(cluster, 7445, "--oidc", settings).StartAsync();
        string script = $$"""
            import Provider from 'oidc-provider'
            new Provider('{{issuer}}', {
              clients: [{ client_id: 'c', client_secret: 's', redirect_uris: ['{{console.Url}}/oidc/callback'] }],
              claims: { email: ['email', 'email_verified'] },
              conformIdTokenClaims: false,
              findAccount: (_, sub) => ({ accountId: sub, claims: use =>
                sub.startsWith('split') ? use == 'userinfo' ? { sub, email: `${sub}@example.com` }
                  : { sub, email_verified: true, ...sub == 'split-array' && { email: [] } }
                : use == 'userinfo' ? { sub, email: `${sub}@example.com`, email_verified: sub != 'unverified' } : { sub } }),
            }).listen(7000, '{{cluster.Address}}', () => console.log('listening'))
            process.stdin.on('end', process.exit).resume()
            """;
        using Process provider = Process.Start(
            new ProcessStartInfo("node", ["--no-warnings", "--input-type=module", "-e", script])
            {
                WorkingDirectory = ConsoleProcess.FrontEnd,
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
                RedirectStandardError = true,
            }
        )!;
        using StreamWriter keepsItRunning = provider.StandardInput;
        await Hang.UntilAsync(provider.StandardOutput.ReadLineAsync, static line => line is "listening" or null);
        await using ConsoleBrowser browser = await ConsoleBrowser.OpenAsync(console.Url);
        foreach (
            (string user, string result) in new[]
            {
                ("mallory", "is not among the console's users"),
                ("unverified", "has not verified"),
                ("split", "did not identify you"),
                ("split-array", "did not identify you"),
                ("alice", "client.web-viewer"),
            }
        )
        {
            await browser.Page.Context.ClearCookiesAsync();
            await browser.Page.GetByText("Log in with single sign-on").ClickAsync();
            await browser.Page.FillAsync("[name=login]", user);
            await browser.Page.FillAsync("[name=password]", "any");
            await browser.Page.GetByText("Sign-in").Last.ClickAsync();
            await browser.Page.GetByText("Continue").ClickAsync();
            await browser.SeeAsync(result, "body");
        }

        Admit("");
        await browser.SeeAsync("Your session has ended");
    }
}
