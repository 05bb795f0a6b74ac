using static System.Net.HttpStatusCode;

namespace Cairn.Web.Tests;

[Collection(nameof(ConsoleCollection))]
public sealed class SingleSignOnTests(ConsoleFixture fixture)
{
    [Fact]
    public async Task A_callback_logs_in_once_and_a_failure_is_reported_by_its_code()
    {
        await using LaxIdentityProvider provider = new($"http://{fixture.Cluster.Address}:7000");
        string settings = Path.Combine(fixture.Cluster.DataDirectory, "oidc.json");
        await File.WriteAllTextAsync(
            settings,
            $$"""
            {
              "issuer": "{{provider.Issuer}}",
              "client_id": "{{LaxIdentityProvider.ClientId}}",
              "client_secret": "secret",
              "claim": "sub",
              "users": { "alice": "client.web-viewer" }
            }
            """
        );
        await using InProcessConsole console = await InProcessConsole.StartAsync(
            fixture.Cluster,
            7445,
            "--oidc",
            settings
        );

        // This login waits until the console has a map.
        (await console.LogInAsync()).Dispose();

        Callback alice = await StartLoginAsync(console, "alice");
        using HttpResponseMessage first = await GetAsync(alice.Address, "Cookie", alice.Cookies);
        Assert.Equal("/", $"{first.Headers.Location}");
        using ApiClient browser = new(console.Url);
        browser.Http.DefaultRequestHeaders.Add("Cookie", ReadCookies(first));
        (await browser.GetAsync("pools")).Expect(OK);

        using HttpResponseMessage replay = await GetAsync(alice.Address, "Cookie", alice.Cookies);
        Assert.Equal("/#login-error=expired", $"{replay.Headers.Location}");
        Assert.DoesNotContain("cairn-session", ReadCookies(replay));

        Callback mallory = await StartLoginAsync(console, "mallory");
        using HttpResponseMessage unlisted = await GetAsync(mallory.Address, "Cookie", mallory.Cookies);
        Assert.Equal("/#login-error=unlisted", $"{unlisted.Headers.Location}");

        // A page on another port cannot start a login with a key that it knows.
        using HttpResponseMessage foreign = await GetAsync(GetLoginAddress(console), "Sec-Fetch-Site", "same-site");
        Assert.Equal("/", $"{foreign.Headers.Location}");
    }

    private static Uri GetLoginAddress(InProcessConsole console) => new($"{console.Url}/oidc/login?key=1");

    private static async Task<Callback> StartLoginAsync(InProcessConsole console, string user)
    {
        using HttpResponseMessage redirect = await GetAsync(GetLoginAddress(console), "Sec-Fetch-Site", "same-origin");
        return new Callback(LaxIdentityProvider.Authorize(redirect.Headers.Location!, user), ReadCookies(redirect));
    }

    private static string ReadCookies(HttpResponseMessage response) =>
        string.Join("; ", response.Headers.GetValues("Set-Cookie").Select(static cookie => cookie.Split(';')[0]));

    private static async Task<HttpResponseMessage> GetAsync(Uri address, string header, string value)
    {
        SocketsHttpHandler handler = new()
        {
            AllowAutoRedirect = false,
            UseCookies = false,
            UseProxy = false,
            SslOptions = { RemoteCertificateValidationCallback = static (_, _, _, _) => true },
        };
        using HttpClient http = new(handler) { Timeout = Hang.Limit };
        http.DefaultRequestHeaders.Add(header, value);
        return await http.GetAsync(address);
    }

    private sealed record Callback(Uri Address, string Cookies);
}
