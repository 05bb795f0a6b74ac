using System.Globalization;
using System.Text;
using Cairn.Admin;
using Cairn.Admin.Files;
using Cairn.Cli.Shell;
using Cairn.Cli.Volumes;
using Cairn.Client;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>`cairn notify`, `cairn lock`, and `cairn watch` for an object.</summary>
internal static class LeaseCommands
{
    public static Command Notify =>
        Define(
            "notify",
            "Send a message to the watchers of an object, and show their replies. Fails if one does not reply.",
            Name,
            Text("message", "Text to send.").Optional(),
            Duration("--timeout", "How long to wait for the replies. Default: 30s.", "30s"),
            Pool,
            async (cli, name, message, timeout, open) =>
            {
                NotifyResult result = await (await open()).Pool.NotifyAsync(
                    name,
                    Encoding.UTF8.GetBytes(message ?? ""),
                    CheckLease(timeout),
                    cli.Token
                );
                cli.HasFailed = result.TimedOut.Count > 0;
                await cli.Show<IReadOnlyList<WatcherView>>(
                    [
                        .. result.Replies.Select(static r => ToView(r.Watcher, ToText(r.Payload))),
                        .. result.TimedOut.Select(static w => ToView(w, null)),
                    ],
                    static all =>
                        all.Count == 0
                            ? ["no watchers"]
                            : TextTable.Format("ID|ENTITY|REPLY", all, w =>
                                [w.Id, w.Entity, PrintableText.Sanitize(w.Reply ?? "(timed out)")]
                            )
                );
            }
        );

    public static Command Lock =>
        Group(
            "lock",
            "Manage locks on objects.",
            Define(
                "acquire",
                "Hold a lock until interrupted, or while a command runs. The command is killed if the lock is lost.",
                Name,
                Texts("command", "Program and arguments, after --. Its exit status is returned.").Optional(),
                Options,
                Flag("--no-wait", "Fail instead of waiting if the lock is held."),
                Pool,
                async (cli, name, command, options, noWait, open) =>
                {
                    PoolContext pool = (await open()).Pool;
                    await using IObjectLock held = !noWait
                        ? await pool.LockAsync(name, options, cli.Token)
                        : await pool.TryLockAsync(name, options, cli.Token)
                            ?? throw new CairnException(
                                CairnStatus.Locked,
                                $"'{name}' is locked; run 'cairn lock ls' to see the holders"
                            );
                    if (command is [])
                    {
                        LockInfo info = (await pool.ListLocksAsync(name, cli.Token)).FirstOrDefault(l =>
                            l.Id == held.Id
                        ) ?? throw new LockLostException("the lock was broken");
                        await cli.Show(ToView(info), static l => [$"acquired lock {l.Id}"]);
                    }

                    cli.ExitStatus = await LockedCommandRunner.RunAsync(held, command!, cli.Token);
                }
            ),
            Define("ls", "List the holders of an object's locks.", Name, Pool, async (cli, name, open) =>
                await cli.Show<IReadOnlyList<LockView>>(
                    [.. (await (await open()).Pool.ListLocksAsync(name, cli.Token)).Select(ToView)],
                    static all =>
                        TextTable.Format("ID|NAME|MODE|ENTITY|DESCRIPTION", all, l =>
                            [
                                l.Id,
                                PrintableText.Sanitize(l.Name),
                                l.Shared ? "shared" : "exclusive",
                                l.Entity,
                                PrintableText.Sanitize(l.Description),
                            ]
                        )
                )
            ),
            Define(
                "break",
                "End another client's lock. Its guarded writes fail at once.",
                Name,
                Value("id", "Lock ID from 'cairn lock ls'.", static text =>
                    ulong.TryParse(text, NumberStyles.AllowHexSpecifier, null, out ulong id)
                        ? id
                        : throw Invalid("lock ID", text, "hex digits")
                ),
                Pool,
                async (cli, name, id, open) =>
                    await cli.Show(
                        await (await open()).Pool.BreakLockAsync(name, id, cli.Token)
                            ? new MessageView($"broke lock {id:x16}")
                            : throw new AdminException(ErrorCode.NotFound, $"'{name}' has no lock {id:x16}"),
                        static m => [m.Message]
                    )
            )
        );

    /// <summary>
    /// The parameters of `cairn watch` for an object. Their value watches it, or is null if none is named.
    /// </summary>
    public static Parameter<Func<Task>?> Watch
    {
        get
        {
            var name = Text("name", "Show and acknowledge the notifications of this object instead.").Optional();
            var (pool, nspace) = (
                Text("--pool -p", "The object's pool."),
                Text("--namespace -N", "The object's namespace.")
            );
            var (reply, list) = (
                Text("--reply TEXT", "Reply to each notification."),
                Flag("--list", "List the object's watchers and exit.")
            );
            return Combine<Func<Task>?>([name, pool, nspace, reply, list], cli => (name.Get(cli), pool.Get(cli)) switch
                {
                    (null, null) when !list.Get(cli) && (nspace.Get(cli) ?? reply.Get(cli)) is null => null,
                    ({ } watched, { } poolName) => async () =>
                        await WatchAsync(
                            cli,
                            (await cli.Admin.OpenFilesAsync(poolName, nspace.Get(cli) ?? "", cli.Token)).Pool,
                            watched,
                            list.Get(cli),
                            Encoding.UTF8.GetBytes(reply.Get(cli) ?? "")
                        ),
                    _ => throw Usage("to watch an object, specify both its name and --pool"),
                });
        }
    }

    private static Parameter<string> Name => Text("name", "Object name.");

    private static Parameter<Func<Task<FileTransfer>>> Pool => ObjectCommands.Pool(null, null);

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

    private static async Task WatchAsync(Invocation cli, PoolContext pool, string name, bool list, byte[] reply)
    {
        if (list)
        {
            await cli.Show<IReadOnlyList<WatcherView>>(
                [.. (await pool.ListWatchersAsync(name, cli.Token)).Select(static w => ToView(w, null))],
                static all => TextTable.Format("ID|ENTITY|CLIENT", all, w => [w.Id, w.Entity, w.Client])
            );
            return;
        }

        _ = reply.Length <= 4096 ? 0 : throw Usage("the reply is longer than 4 KiB");
        await using IObjectWatch watch = await pool.WatchAsync(name, cancellationToken: cli.Token);
        cli.Notify($"watching '{PrintableText.Sanitize(name)}'");
        await foreach (WatchEvent next in watch.WithCancellation(cli.Token))
        {
            await cli.Show(new NotificationView(next.IsMissed, next.Sender, ToText(next.Payload)), static n =>
                [n.Missed ? "notifications may have been missed" : $"{n.Sender}: {PrintableText.Sanitize(n.Message)}"]
            );
            next.Acknowledge(reply);
        }
    }

    private static TimeSpan CheckLease(TimeSpan time) =>
        time >= TimeSpan.FromSeconds(1) && time <= TimeSpan.FromDays(1)
            ? time
            : throw Usage("the time must be between 1s and 1d");

    private static string ToText(ReadOnlyMemory<byte> bytes) => Encoding.UTF8.GetString(bytes.Span);

    private static LockView ToView(LockInfo l) =>
        new(
            $"{l.Id:x16}",
            l.Name,
            l.Shared,
            l.Tag,
            l.Entity,
            $"{l.ClientId:x16}",
            l.Description,
            Math.Max(0, l.Lease.TotalSeconds),
            l.FencingToken.ToString()
        );

    private static WatcherView ToView(WatcherInfo w, string? reply) =>
        new($"{w.Id:x16}", w.Entity, $"{w.ClientId:x16}", reply);
}

/// <param name="LeaseSeconds">0 if it never expires.</param>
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

/// <param name="Reply">Null if there is none.</param>
internal sealed record WatcherView(string Id, string Entity, string Client, string? Reply);

internal sealed record NotificationView(bool Missed, string Sender, string Message);
