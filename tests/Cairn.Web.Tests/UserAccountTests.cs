using Cairn.Admin;
using Cairn.Admin.Web;
using Cairn.Client;
using Cairn.Control;
using Cairn.Web.Actions;
using Cairn.Web.Login;

namespace Cairn.Web.Tests;

[Collection(nameof(ConsoleCollection))]
public sealed class UserAccountTests(ConsoleFixture fixture)
{
    [Fact]
    public async Task Long_actions_are_limited_keep_the_account_open_and_stop_when_it_is_revoked()
    {
        CairnAdmin admin = new(CairnClientOptions.FromFile(fixture.Cluster.ConfPath, "client.admin"));
        await using UserAccount account = new(
            new WebUser("client.alice", Mon: "", Osd: "", CanManageAccess: false),
            admin
        );
        ConsoleAction backup = ActionCatalog.All.Single(static action => action.Id == "backup-create");
        TaskCompletionSource<string> endless = new();
        bool isAdmitted = true;
        ActionRun[] runs = [.. Enumerable.Range(0, 9).Select(_ => new ActionRun(() => isAdmitted))];

        Task[] tasks = [.. runs.Select(run => account.RunAsync(backup, run, _ => endless.Task.WaitAsync(run.Token)))];
        account.CancelRevokedActions();

        Assert.Equal(ErrorCode.LimitExceeded, Assert.IsType<AdminException>(tasks[8].Exception?.InnerException).Reason);
        Assert.False(runs[0].Token.IsCancellationRequested);
        Assert.False(account.TryClose());

        isAdmitted = false;
        account.CancelRevokedActions();

        Assert.True(runs[0].Token.IsCancellationRequested);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => Task.WhenAll(tasks[..8]));
        Assert.True(account.TryClose());
    }
}
