using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Web;

/// <summary>Watches a cluster break in a browser.</summary>
[Collection(nameof(BrowserIsolation))]
[Soak]
public sealed class ConsoleFailureTests(ConsoleFixture fixture) : IClassFixture<ConsoleFixture>
{
    [Fact]
    public async Task A_killed_OSD_is_replaced_from_the_overview_and_a_lost_quorum_leaves_the_last_known_state()
    {
        TestCluster cluster = fixture.Cluster;
        await using ConsoleBrowser browser = await ConsoleBrowser.OpenAsync(await fixture.Console.CreateLinkAsync());
        await browser.GoAsync("");
        await cluster.DevAsync("kill", "osd.2");
        await browser.SeeAsync("1 of 5 OSDs is down; all data is available, but with less redundancy.");
        foreach (
            string page in Environment.GetEnvironmentVariable("CAIRN_SCREENSHOTS") is null
                ? ["", "hosts", "pgs"]
                : ConsolePageTests.Pages
        )
        {
            await browser.GoAsync(page);
            if (page == "pgs")
            {
                await browser.SeeAsync("Only 2 of 3 replicas are running");
            }

            await browser.InspectAsync($"broken-{page}");
        }

        await browser.GoAsync("");
        await browser.OpenDialogAsync("osd-replace");
        await browser.InspectAsync("broken-replace");
        await browser.CloseDialogAsync();
        string dialog = await browser.RunAsync("osd-replace");
        Assert.All(["find this safe", "PGs moves", "cairn osd replace osd.2", "is then lost"], text =>
            Assert.Contains(text, dialog)
        );
        await browser.SeeAsync("osd.2: awaiting a new disk");
        await browser
            .Page.GetByText("Replace osd.2")
            .First.WaitForAsync(new() { State = Microsoft.Playwright.WaitForSelectorState.Detached });
        await browser.GoAsync("operations");
        await browser.SeeAsync("cairn-bootstrap-osd --id 2");
        Assert.Matches(@"osd\.2 +destroyed", await cluster.CairnAsync("osd", "tree"));

        await cluster.DevAsync("add-mon");
        await browser.GoAsync("");
        await browser.SeeAsync("mon.b");
        await cluster.DevAsync("kill", "mon.a");
        await browser.SeeAsync("The monitors have no quorum");
        await browser.SeeAsync("Last known state: 1 of 5 OSDs");
        await browser.InspectAsync("no-quorum");
        await browser.GoAsync("pools");
        await browser.SeeAsync("s3-data");
        await browser.OpenDialogAsync("pool-create", "pool=later");
        await browser.SeeAsync("Nothing can be changed now", "dialog");
        await browser.CloseDialogAsync();
        await cluster.DevAsync("start", "mon.a");
        await browser.Page.Locator("main:not(.stale)").WaitForAsync();
        await browser.RunAsync("pool-create", "pool=later");
    }
}
