using System.Collections.Concurrent;
using Cairn.Cluster.Tests.Harness;
using Deque.AxeCore.Commons;
using Deque.AxeCore.Playwright;
using Microsoft.Playwright;

namespace Cairn.Cluster.Tests.Web;

/// <summary>
/// Headless Chromium with one tab. A script error, or a violation of the content security policy, fails the test.
/// </summary>
internal sealed class ConsoleBrowser(IPlaywright playwright, IBrowser browser, IPage page) : IAsyncDisposable
{
    private static readonly string? Screenshots = Environment.GetEnvironmentVariable("CAIRN_SCREENSHOTS");

    private readonly ConcurrentQueue<string> _errors = [];

    public IPage Page => page;

    /// <summary>The actions that have succeeded.</summary>
    public HashSet<string> Done { get; } = [];

    public static Task<IBrowser> LaunchAsync(IPlaywright playwright) =>
        playwright.Chromium.LaunchAsync(
            new()
            {
                ExecutablePath = "/usr/bin/chromium",
                Args = ["--no-proxy-server"],
                Timeout = (float)Hang.Limit.TotalMilliseconds,
            }
        );

    public static async Task<ConsoleBrowser> OpenAsync(string url)
    {
        IPlaywright playwright = await Playwright.CreateAsync();
        float limit = (float)Hang.Limit.TotalMilliseconds;
        IBrowser browser = await LaunchAsync(playwright);
        IPage page = await browser.NewPageAsync(new() { IgnoreHTTPSErrors = true });
        ConsoleBrowser opened = new(playwright, browser, page);
        page.SetDefaultTimeout(limit);
        page.PageError += (_, error) => opened._errors.Enqueue(error);
        page.Console += (_, message) =>
        {
            if (message.Type == "error" && !message.Text.StartsWith("Failed to load", StringComparison.Ordinal))
            {
                opened._errors.Enqueue(message.Text);
            }
        };
        await page.RouteAsync(static address => !address.Contains("://127."), static route => route.AbortAsync());
        await page.GotoAsync(url);
        return opened;
    }

    public async Task GoAsync(string path)
    {
        await page.Locator(".console").WaitForAsync();
        await page.EvaluateAsync(
            "to => location.hash === to || new Promise(done => { onhashchange = () => requestAnimationFrame(done); location.hash = to })",
            $"#/{path}"
        );
        await page.Locator("[aria-busy]").First.WaitForAsync(new() { State = WaitForSelectorState.Detached });
    }

    public Task SeeAsync(string text, string within = "main") =>
        page.Locator(within).GetByText(text).First.WaitForAsync();

    /// <summary>Selects rows of a table, and no others.</summary>
    public async Task SelectAsync(string table, params string[] rows)
    {
        ILocator within = page.GetByRole(AriaRole.Table, new() { Name = table, Exact = true });
        await within.GetByLabel("Select this page").CheckAsync();
        await within.GetByLabel("Select this page").UncheckAsync();
        foreach (string row in rows)
        {
            await within.GetByLabel($"Select {row}", new() { Exact = true }).CheckAsync();
        }
    }

    /// <summary>Opens an action's dialog, and fills in fields, which are given as NAME=VALUE.</summary>
    public async Task OpenDialogAsync(string action, params string[] fields)
    {
        await page.Locator($"[data-action={action}]:enabled").First.ClickAsync();
        foreach (string[] field in fields.Select(static field => field.Split('=', 2)))
        {
            await page.Locator($"dialog [name={field[0]}]").FillAsync(field[1]);
        }

        await page.Locator("dialog :is(.command, .note)").First.WaitForAsync();
    }

    /// <summary>Runs an action from its button, and returns the dialog's text before and after.</summary>
    public async Task<string> RunAsync(string action, params string[] fields)
    {
        ILocator submit = page.Locator("dialog [type=submit]");
        ILocator confirmation = page.Locator("dialog [name=confirmation]");
        await OpenDialogAsync(action, fields);
        await page.Locator("dialog :is([type=submit]:enabled, [name=confirmation], .note.bad)").First.WaitForAsync();
        string preview = await page.Locator("dialog").InnerTextAsync();
        Assert.False(await page.Locator("dialog .note.bad").IsVisibleAsync(), preview);
        if (await confirmation.IsVisibleAsync())
        {
            Assert.True(await submit.IsDisabledAsync(), "the name has not been typed yet");
            await confirmation.FillAsync(await page.Locator("dialog label code").InnerTextAsync());
        }

        await submit.ClickAsync();
        await submit.WaitForAsync(new() { State = WaitForSelectorState.Detached });
        string result = await page.Locator("dialog").InnerTextAsync();
        Assert.True(await page.Locator("dialog .result.bad").CountAsync() == 0, result);
        await CloseDialogAsync();
        Done.Add(action);
        return $"{preview}\n{result}";
    }

    public async Task CloseDialogAsync()
    {
        await page.Keyboard.PressAsync("Escape");
        await page.Locator("dialog").WaitForAsync(new() { State = WaitForSelectorState.Detached });
    }

    /// <summary>
    /// Checks accessibility and the layout. Without screenshots, each theme is checked at only one width.
    /// </summary>
    public async Task InspectAsync(string name)
    {
        (ColorScheme, int)[] views = [(ColorScheme.Dark, 390), (ColorScheme.Light, 1280)];
        if (Screenshots is not null)
        {
            views = [(ColorScheme.Light, 390), (ColorScheme.Dark, 1280), .. views];
        }

        foreach ((ColorScheme theme, int width) in views)
        {
            await page.EmulateMediaAsync(new() { ColorScheme = theme });
            await page.SetViewportSizeAsync(width, 800);
            AxeResult found = await page.RunAxe(
                new AxeRunOptions { ResultTypes = [ResultType.Violations], Iframes = false }
            );
            IEnumerable<string> problems = found
                .Violations.Where(static v => v.Impact is "serious" or "critical")
                .Select(v =>
                    $"{name} {theme} {width}: {v.Id}: {v.Nodes[0].Html} {v.Nodes[0].Any.FirstOrDefault()?.Message}"
                );
            Assert.Empty(problems);
            Assert.True(
                await page.EvaluateAsync<bool>("document.documentElement.scrollWidth <= innerWidth"),
                $"{name} is too wide"
            );
            if (Screenshots is not null)
            {
                string file = $"{Screenshots}/{name.Replace('/', '-')}-{theme}-{width}.png";
                await page.ScreenshotAsync(new() { Path = file, FullPage = true });
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        await browser.DisposeAsync();
        playwright.Dispose();
        Assert.Empty(_errors);
    }
}
