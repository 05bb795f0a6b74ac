using System.Globalization;
using System.Text;
using Cairn.Admin.Locks;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes;
using Cairn.Client;
using Cairn.Common;
using Cairn.Transfer;

namespace Cairn.Cli.Commands;

/// <summary>`cairn notify`, `cairn lock`, and `cairn watch` for an object.</summary>
internal static class LeaseCommands
{
    private const int MaxReplyBytes = 4096;

    public static Command Notify =>
        Define(
            "notify",
            "Send a message to the watchers of an object, and show their replies. Fails if one does not reply.",
            Name,
            Text("message", "Text to send.").Optional(),
            Duration("--timeout", "How long to wait for the replies. Default: 30s.", "30s"),
            Pool,
            NotifyAsync
        );

    public static Command Lock =>
        Group("lock", "Manage locks on objects.", DefineAcquire(), DefineList(), DefineBreak());

    /// <summary>The parameters of `cairn watch` for an object. Their value is null if none of them is given.</summary>
    public static Parameter<ObjectWatchRequest?> Watch
    {
        get
        {
            var name = Text("name", "Show and acknowledge the notifications of this object instead.").Optional();
            var pool = Text("--pool -p", "The object's pool.");
            var nspace = Text("--namespace -N", "The object's namespace.");
            var reply = Text("--reply TEXT", "Reply to each notification.");
            var list = Flag("--list", "List the object's watchers and exit.");
            return Combine([name, pool, nspace, reply, list], cli =>
                CreateWatchRequest(name.Get(cli), pool.Get(cli), nspace.Get(cli), reply.Get(cli), list.Get(cli))
            );
        }
    }

    private static Parameter<string> Name => Text("name", "Object name.");

    private static Parameter<PoolSelection> Pool => PoolSelection.Options();

    private static Parameter<LockOptions> Options
    {
        get
        {
            var name = Text("--lock NAME", "Lock name. An object's locks of different names are independent.")
                .Default("");
            var shared = Flag("--shared", "Allow other shared holders.");
            var lease = Duration("--lease", "How long the lock outlives this process. Default: 30s.", "30s");
            return Combine([name, shared, lease], cli => new LockOptions
            {
                Name = name.Get(cli),
                Shared = shared.Get(cli),
                Lease = CheckLease(lease.Get(cli)),
                Description = $"{Environment.MachineName}, pid {Environment.ProcessId}",
            });
        }
    }

    /// <summary>
    /// Prints and acknowledges the notifications of an object until interrupted, or lists its watchers.
    /// </summary>
    public static async Task WatchAsync(Invocation cli, ObjectWatchRequest request)
    {
        FileTransfer files = await cli.Admin.OpenFilesAsync(request.Pool, request.Namespace, cli.Token);
        if (request.ListWatchers)
        {
            await ListWatchersAsync(cli, files.Pool, request.Name);
            return;
        }

        byte[] reply = Encoding.UTF8.GetBytes(request.Reply);
        if (reply.Length > MaxReplyBytes)
        {
            throw Usage("the reply is longer than 4 KiB");
        }

        await using IObjectWatch watch = await files.Pool.WatchAsync(request.Name, cancellationToken: cli.Token);
        cli.Notify($"watching '{PrintableText.Sanitize(request.Name)}'");

        await foreach (WatchEvent received in watch.WithCancellation(cli.Token))
        {
            NotificationView notification = new(received.IsMissed, received.Sender, ToText(received.Payload));
            await cli.Show(notification, FormatNotification);
            received.Acknowledge(reply);
        }
    }

    /// <summary>
    /// Validates the arguments of `cairn watch`. Returns null if none of them refers to an object, so that the cluster
    /// is watched instead.
    /// </summary>
    private static ObjectWatchRequest? CreateWatchRequest(
        string? name,
        string? pool,
        string? nspace,
        string? reply,
        bool list
    )
    {
        if (name is not null && pool is not null)
        {
            return new ObjectWatchRequest(name, pool, nspace ?? "", reply ?? "", list);
        }

        bool hasObjectArgument = name is not null || pool is not null || nspace is not null || reply is not null;
        if (hasObjectArgument || list)
        {
            throw Usage("to watch an object, specify both its name and --pool");
        }

        return null;
    }

    private static IEnumerable<string> FormatNotification(NotificationView notification)
    {
        if (notification.Missed)
        {
            return ["notifications may have been missed"];
        }

        return [$"{notification.Sender}: {PrintableText.Sanitize(notification.Message)}"];
    }

    private static async Task ListWatchersAsync(Invocation cli, PoolContext pool, string name)
    {
        IReadOnlyList<WatcherInfo> watchers = await pool.ListWatchersAsync(name, cli.Token);
        IReadOnlyList<WatcherView> views = [.. watchers.Select(static watcher => ToView(watcher, reply: null))];
        await cli.Show(views, FormatWatchers);
    }

    private static IEnumerable<string> FormatWatchers(IReadOnlyList<WatcherView> watchers) =>
        TextTable.Format("ID|ENTITY|CLIENT", watchers, static watcher => [watcher.Id, watcher.Entity, watcher.Client]);

    /// <summary>
    /// Notifies the watchers of an object, and prints their replies. The command fails if a watcher times out.
    /// </summary>
    private static async Task NotifyAsync(
        Invocation cli,
        string name,
        string? message,
        TimeSpan timeout,
        PoolSelection selection
    )
    {
        FileTransfer files = await selection.OpenAsync(cli);
        byte[] payload = Encoding.UTF8.GetBytes(message ?? "");
        NotifyResult result = await files.Pool.NotifyAsync(name, payload, CheckLease(timeout), cli.Token);
        cli.HasFailed = result.TimedOut.Count > 0;

        IReadOnlyList<WatcherView> watchers =
        [
            .. result.Replies.Select(static reply => ToView(reply.Watcher, ToText(reply.Payload))),
            .. result.TimedOut.Select(static watcher => ToView(watcher, reply: null)),
        ];
        await cli.Show(watchers, FormatReplies);
    }

    private static IEnumerable<string> FormatReplies(IReadOnlyList<WatcherView> watchers)
    {
        if (watchers.Count == 0)
        {
            return ["no watchers"];
        }

        return TextTable.Format("ID|ENTITY|REPLY", watchers, static watcher =>
            [watcher.Id, watcher.Entity, PrintableText.Sanitize(watcher.Reply ?? "(timed out)")]
        );
    }

    private static Command DefineAcquire() =>
        Define(
            "acquire",
            "Hold a lock until interrupted, or while a command runs. The command is killed if the lock is lost.",
            Name,
            Texts("command", "Program and arguments, after --. Its exit status is returned.").Optional(),
            Options,
            Flag("--no-wait", "Fail instead of waiting if the lock is held."),
            Pool,
            RunWithLockAsync
        );

    /// <summary>Holds a lock while a program runs, or until interrupted if no program is given.</summary>
    private static async Task RunWithLockAsync(
        Invocation cli,
        string name,
        string[]? command,
        LockOptions options,
        bool noWait,
        PoolSelection selection
    )
    {
        FileTransfer files = await selection.OpenAsync(cli);
        PoolContext pool = files.Pool;
        await using IObjectLock held = noWait
            ? await LockOrFailAsync(pool, name, options, cli.Token)
            : await pool.LockAsync(name, options, cli.Token);

        string[] commandLine = command ?? [];
        bool holdsUntilInterrupted = commandLine.Length == 0;
        if (holdsUntilInterrupted)
        {
            await ShowAcquiredLockAsync(cli, pool, name, held);
        }

        // If there is no program, the runner only waits until the user interrupts it or the lock is lost.
        cli.ExitStatus = await LockedCommandRunner.RunAsync(held, commandLine, cli.Token);
    }

    private static async Task<IObjectLock> LockOrFailAsync(
        PoolContext pool,
        string name,
        LockOptions options,
        CancellationToken cancellationToken
    )
    {
        IObjectLock? held = await pool.TryLockAsync(name, options, cancellationToken);
        if (held is null)
        {
            throw new CairnException(CairnStatus.Locked, $"'{name}' is locked; run 'cairn lock ls' to see the holders");
        }

        return held;
    }

    private static async Task ShowAcquiredLockAsync(Invocation cli, PoolContext pool, string name, IObjectLock held)
    {
        IReadOnlyList<LockInfo> locks = await pool.ListLocksAsync(name, cli.Token);
        LockInfo? ownLock = locks.FirstOrDefault(info => info.Id == held.Id);
        if (ownLock is null)
        {
            throw new LockLostException("the lock was broken");
        }

        await cli.Show(ToView(ownLock), static view => [$"acquired lock {view.Id}"]);
    }

    private static Command DefineList() =>
        Define("ls", "List the holders of an object's locks.", Name, Pool, ListLocksAsync);

    private static async Task ListLocksAsync(Invocation cli, string name, PoolSelection selection)
    {
        FileTransfer files = await selection.OpenAsync(cli);
        IReadOnlyList<LockInfo> locks = await files.Pool.ListLocksAsync(name, cli.Token);
        IReadOnlyList<LockView> views = [.. locks.Select(ToView)];
        await cli.Show(views, FormatLocks);
    }

    private static IEnumerable<string> FormatLocks(IReadOnlyList<LockView> locks) =>
        TextTable.Format("ID|NAME|MODE|ENTITY|DESCRIPTION", locks, static view =>
            [
                view.Id,
                PrintableText.Sanitize(view.Name),
                view.Shared ? "shared" : "exclusive",
                view.Entity,
                PrintableText.Sanitize(view.Description),
            ]
        );

    private static Command DefineBreak() =>
        Define(
            "break",
            "End another client's lock. Its guarded writes fail at once.",
            Name,
            Value("id", "Lock ID from 'cairn lock ls'.", ParseLockId),
            Pool,
            BreakLockAsync
        );

    private static async Task BreakLockAsync(Invocation cli, string name, ulong id, PoolSelection selection)
    {
        FileTransfer files = await selection.OpenAsync(cli);
        bool wasBroken = await files.Pool.BreakLockAsync(name, id, cli.Token);
        if (!wasBroken)
        {
            throw new AdminException(ErrorCode.NotFound, $"'{name}' has no lock {id:x16}");
        }

        await VolumeCommands.Show(cli, $"broke lock {id:x16}");
    }

    private static ulong ParseLockId(string text)
    {
        if (!ulong.TryParse(text, NumberStyles.AllowHexSpecifier, provider: null, out ulong id))
        {
            throw Invalid("lock ID", text, "hex digits");
        }

        return id;
    }

    /// <summary>Validates a lease or a notification timeout, and returns it.</summary>
    private static TimeSpan CheckLease(TimeSpan time)
    {
        if (time < TimeSpan.FromSeconds(1) || time > TimeSpan.FromDays(1))
        {
            throw Usage("the time must be between 1s and 1d");
        }

        return time;
    }

    private static string ToText(ReadOnlyMemory<byte> bytes) => Encoding.UTF8.GetString(bytes.Span);

    private static LockView ToView(LockInfo info) =>
        new(
            $"{info.Id:x16}",
            info.Name,
            info.Shared,
            info.Tag,
            info.Entity,
            $"{info.ClientId:x16}",
            info.Description,
            Math.Max(0, info.Lease.TotalSeconds),
            info.FencingToken.ToString()
        );

    private static WatcherView ToView(WatcherInfo watcher, string? reply) =>
        new($"{watcher.Id:x16}", watcher.Entity, $"{watcher.ClientId:x16}", reply);
}

/// <param name="LeaseSeconds">The duration of the lease, or 0 if the lock never expires.</param>
internal sealed record LockView(
    string Id,
    string Name,
    bool Shared,
    string Tag,
    string Entity,
    string Client,
    string Description,
    double LeaseSeconds,
    string FencingToken
);

/// <param name="Reply">The watcher's reply to a notification, or null if there is none.</param>
internal sealed record WatcherView(string Id, string Entity, string Client, string? Reply);

internal sealed record NotificationView(bool Missed, string Sender, string Message);
