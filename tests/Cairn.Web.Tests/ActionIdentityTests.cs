using System.Text.Json;
using Cairn.Admin;
using Cairn.Buckets;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Control;
using Cairn.Web.Actions;
using static System.Net.HttpStatusCode;

namespace Cairn.Web.Tests;

/// <summary>Tests that no action of the console reaches a successor of what its preview has shown.</summary>
[Collection(nameof(ConsoleCollection))]
public sealed class ActionIdentityTests(ConsoleFixture fixture) : IAsyncLifetime
{
    /// <summary>
    /// The actions that need no identity, because they create something, name nothing whose name can be reused, or do
    /// no harm to a successor. Every other action needs a scenario in <see cref="GetScenario"/>.
    /// </summary>
    private static readonly string[] UnboundActions =
    [
        "auth-add",
        "backup-policy-add",
        "backup-restore",
        "config-rm",
        "config-set",
        "crash-archive",
        "encryption-set-mode-secure",
        "health-mute",
        "health-unmute",
        "host-add",
        "operation-cancel",
        "operation-resume",
        "osd-balance",
        "osd-set",
        "osd-unset",
        "pool-create",
        "s3-group-create",
        "s3-policy-create",
        "s3-provider-add",
        "s3-role-create",
        "s3-user-create",
        "scrub",
        "volume-create",
        "volume-trash-restore",
    ];

    private readonly CairnAdmin _admin = new(CairnClientOptions.FromFile(fixture.Cluster.ConfPath, "client.admin"));

    public static TheoryData<string> BoundActions { get; } =
    [.. ActionCatalog.All.Select(static action => action.Id).Except(UnboundActions)];

    public ValueTask InitializeAsync() => ValueTask.CompletedTask;

    public ValueTask DisposeAsync() => _admin.DisposeAsync();

    [Theory]
    [MemberData(nameof(BoundActions))]
    public async Task An_action_spares_a_successor_of_what_was_previewed(string action)
    {
        Scenario scenario = GetScenario(action);
        using ApiClient api = await fixture.Console.LogInAsync();
        await scenario.CreateAsync();
        ApiReply preview = await api.ActAsync($"{action}/preview", scenario.Arguments);
        string? confirm = (string?)preview.Expect(OK)["confirm"];
        string? identity = (string?)preview.Body["identity"];
        ActionPlan stalePlan = await PlanAsync(action, scenario.Arguments);

        await scenario.RemoveAsync();
        await scenario.CreateAsync();
        ActionPlan currentPlan = await PlanAsync(action, scenario.Arguments);

        // The console notices a successor that exists when the request arrives.
        ApiReply reply = await api.ActAsync(action, scenario.Arguments, confirm, identity);
        reply.Expect(Conflict, "CONCURRENT_CHANGE");

        // One that appears after the request has been planned can be noticed only by the cluster.
        Exception refusal = await Assert.ThrowsAnyAsync<Exception>(() => RunAsync(stalePlan));
        Assert.Equal(scenario.Refusal, AdminException.From(refusal).Reason);

        // The successor still exists, and its own plan is accepted.
        ulong? operation = null;
        if (currentPlan.Verdict?.Refusal is null)
        {
            operation = await RunAsync(currentPlan);
        }

        // The other tests can use the volume again when a worker has restored it.
        if (action == "volume-restore")
        {
            await _admin.Operations.WaitAsync(operation!.Value, Hang.Limit);
        }

        await scenario.CleanUpAsync();
    }

    /// <returns>The operation that the plan has started, or null.</returns>
    private static async Task<ulong?> RunAsync(ActionPlan plan)
    {
        ActionRun run = new(isAdmitted: static () => true);
        await plan.Run(run);
        return run.Operation;
    }

    private Task<ActionPlan> PlanAsync(string id, string arguments)
    {
        ConsoleAction action = ActionCatalog.All.Single(action => action.Id == id);
        JsonElement json = JsonElement.Parse(arguments.Replace('\'', '"'));
        var values = json.EnumerateObject().ToDictionary(static field => field.Name, static field => field.Value);
        return action.Plan(new PlanContext(_admin, new ActionArguments(action, values), CancellationToken.None));
    }

    /// <summary>Returns what an action applies to. The resource is named after the action.</summary>
    private Scenario GetScenario(string action) =>
        action switch
        {
            "osd-replace" => ForOsd(10, "{'osd': 'osd.10'}"),
            "osd-drain" => ForOsd(11, "{'osds': ['osd.11']}"),
            "osd-retire" => ForOsd(12, "{'osds': ['osd.12']}"),
            "osd-out" => ForOsd(13, "{'osds': ['osd.13']}"),
            "osd-in" => ForOsd(14, "{'osds': ['osd.14']}"),
            "osd-unset-group-noout" => ForOsd(15, "{'osds': ['osd.15']}"),
            "host-maintenance-enter" => ForOsd(16, "{'host': 'osd.16'}"),
            "host-maintenance-exit" => ForOsd(17, "{'host': 'osd.17'}"),

            "pool-rm" => ForPool(action),
            "pool-set" => ForPool(action, ", 'setting': 'quota_max_objects', 'value': '1000'"),
            "auth-rm" => ForClient(action),
            "auth-caps" => ForClient(action, ", 'mon': 'allow rw'"),

            "volume-rm" or "volume-snapshot-create" => ForVolume(action),
            "volume-resize" => ForVolume(action, ", 'size': '2MiB'"),
            "volume-snapshot-schedule" => ForVolume(action, ", 'rules': ['daily=1']"),
            "backup-create" => ForVolume(action, ", 'target': 'nas'"),
            "volume-snapshot-rm" or "volume-restore" => ForSnapshot(action),
            "volume-clone" => ForSnapshot(action, ", 'new': 'vms/cloned'"),
            "backup-policy-rm" => ForPolicy(action),

            "s3-user-rm" or "s3-user-suspend" or "s3-user-resume" => ForS3User(action),
            "s3-key-create" or "s3-quota-user" => ForS3User(action),
            "s3-key-rm" or "s3-key-disable" or "s3-key-enable" => ForS3Key(action),
            "s3-policy-rm" => ForS3Entity("policy", action, $"--document {ConsoleFixture.Policy}"),
            "s3-policy-set" => ForS3Entity(
                "policy",
                action,
                $"--document {ConsoleFixture.Policy}",
                $", 'document': {JsonSerializer.Serialize(ConsoleFixture.Policy)}"
            ),
            "s3-policy-attach" or "s3-policy-detach" => ForS3Holder(action, "identity", "'policy': 'readonly'"),
            "s3-group-add-user" or "s3-group-rm-user" => ForS3Holder(action, "user", "'group': 'staff'"),
            "s3-group-rm" => ForS3Entity("group", action, "--attach readonly"),
            "s3-role-rm" or "s3-role-revoke-sessions" => ForS3Entity("role", action, "--trust-user alice --reuse-name"),
            "s3-provider-rm" => new Scenario(
                "{'provider': 'reused.example.com'}",
                Cli("s3 provider add https://reused.example.com --audience a"),
                Cli("s3 provider rm reused.example.com")
            ),
            "s3-quota-bucket" or "s3-bucket-empty" or "s3-bucket-rm" => ForBucket(action),
            "s3-bucket-transfer" => ForBucket(action, ", 'user': 'alice'"),
            _ => throw new InvalidOperationException($"add a scenario for the new action {action}"),
        };

    private Scenario ForOsd(int id, string arguments)
    {
        string removal = $"osd rm {id} --yes-i-really-mean-it";
        return new Scenario(arguments, Cli($"osd new --osd-id {id}"), Cli(removal))
        {
            // An OSD that is down affects the other tests. The action may have removed it already.
            CleanUpAsync = () => fixture.Cluster.TryCairnAsync(removal.Split(' ')),
        };
    }

    private Scenario ForPool(string action, string more = "")
    {
        string name = $"reused-{action}";
        return new Scenario(
            $"{{'pool': '{name}'{more}}}",
            Cli($"pool create {name} --pg-num 1"),
            Cli($"pool rm {name} {name} --yes-i-really-mean-it")
        );
    }

    private Scenario ForClient(string name, string more = "") =>
        new(
            $"{{'client': 'client.{name}'{more}}}",
            () => _admin.Auth.AddClientAsync($"client.{name}", new(Mon: "allow r")),
            () => _admin.Auth.RemoveClientAsync($"client.{name}")
        );

    private Scenario ForVolume(string name, string more = "") =>
        new($"{{'volume': 'vms/{name}'{more}}}", Cli($"volume create vms/{name} 1MiB"), Cli($"volume rm vms/{name}"))
        {
            Refusal = ErrorCode.VolumeNotFound,
        };

    private Scenario ForSnapshot(string name, string more = "") =>
        new(
            $"{{'snapshot': 'vms/db@{name}'{more}}}",
            Cli($"volume snapshot create vms/db@{name}"),
            Cli($"volume snapshot rm vms/db@{name}")
        )
        {
            Refusal = ErrorCode.SnapshotNotFound,
        };

    private Scenario ForPolicy(string name) =>
        new(
            $"{{'policy': '{name}'}}",
            Cli($"backup policy add {name} nas daily=1 --from vms/db"),
            Cli($"backup policy rm {name}")
        );

    private Scenario ForS3User(string name) =>
        new(
            $"{{'user': '{name}'}}",
            () => _admin.S3.CreateUserAsync(name, reuseName: true),
            () => _admin.S3.RemoveUserAsync(name)
        );

    /// <summary>Returns a scenario for a policy, a group or a role.</summary>
    private Scenario ForS3Entity(string kind, string name, string options, string more = "") =>
        new($"{{'{kind}': '{name}'{more}}}", Cli($"s3 {kind} create {name} {options}"), Cli($"s3 {kind} rm {name}"));

    /// <summary>Returns a scenario for a user who has a policy and a group.</summary>
    private Scenario ForS3Holder(string name, string field, string more) =>
        new(
            $"{{'{field}': '{name}', {more}}}",
            Cli($"s3 user create {name} --no-key --reuse-name --attach readonly --group staff"),
            Cli($"s3 user rm {name}")
        );

    private Scenario ForS3Key(string key) =>
        new(
            $"{{'user': 'alice', 'key': '{key}'}}",
            () => _admin.S3.AddKeyAsync("alice", (key, SecretKey: $"{Guid.NewGuid():N}")),
            () => _admin.S3.RemoveKeyAsync("alice", key)
        );

    private Scenario ForBucket(string name, string more = "")
    {
        BucketRecord bucket = new();
        return new Scenario(
            $"{{'bucket': '{name}'{more}}}",
            () => UseStoreAsync(CreateAsync),
            () => UseStoreAsync(RemoveAsync)
        );

        async Task CreateAsync(BucketStore store) =>
            bucket = await store.CreateAsync(new() { Name = name, Owner = "alice" }, CancellationToken.None);

        Task RemoveAsync(BucketStore store) => store.RemoveAsync(bucket, CancellationToken.None);
    }

    private async Task UseStoreAsync(Func<BucketStore, Task> use)
    {
        await using CairnClient client = await fixture.Cluster.ConnectAsync();
        await use(await BucketStore.OpenAsync(client, new(), CancellationToken.None));
    }

    private Func<Task> Cli(string command) => () => fixture.Cluster.CairnAsync(command.Split(' '));

    /// <param name="Arguments">The action's arguments as JSON, with single quotes.</param>
    /// <param name="CreateAsync">Creates the resource that the arguments name.</param>
    /// <param name="RemoveAsync">Removes it, so that its name is free again.</param>
    private sealed record Scenario(string Arguments, Func<Task> CreateAsync, Func<Task> RemoveAsync)
    {
        /// <summary>The cluster's error for a stale plan. A resource that is addressed by ID is not found.</summary>
        public ErrorCode Refusal { get; init; } = ErrorCode.ConcurrentChange;

        public Func<Task> CleanUpAsync { get; init; } = static () => Task.CompletedTask;
    }
}
