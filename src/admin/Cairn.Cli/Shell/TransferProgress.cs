using System.Text;
using Cairn.Common;
using Cairn.Hosting;
using Cairn.Transfer;
using Spectre.Console;

namespace Cairn.Cli.Shell;

/// <summary>
/// Shows a progress bar during a transfer. The bar is drawn only on a terminal, and on standard error so that data can
/// go to standard output.
/// </summary>
internal static class TransferProgress
{
    private static readonly TimeSpan RefreshInterval = TimeSpan.FromMilliseconds(100);

    /// <summary>Runs a transfer, which reports its progress to the counter that it receives.</summary>
    /// <param name="title">The title of the bar, or null for no bar.</param>
    /// <returns>The amount of data transferred and the time taken.</returns>
    public static async Task<TransferView> RunAsync(Invocation cli, string? title, Func<TransferCounter, Task> transfer)
    {
        TransferCounter count = new();
        long started = cli.Time.GetTimestamp();
        Task running = transfer(count);
        if (title is not null && !Console.IsErrorRedirected && !cli.IsJson)
        {
            await ShowProgressBarAsync(PrintableText.Sanitize(title), count, running, cli.Time);
        }

        await running;
        TimeSpan elapsed = cli.Time.GetElapsedTime(started);
        return new TransferView(count.Files, count.Bytes, Math.Round(elapsed.TotalSeconds, 3));
    }

    /// <summary>Like <see cref="RunAsync"/>, but also returns the result of the transfer.</summary>
    public static async Task<(T Result, TransferView Moved)> RunForResultAsync<T>(
        Invocation cli,
        string? title,
        Func<TransferCounter, Task<T>> transfer
    )
    {
        T result = default!;
        TransferView moved = await RunAsync(cli, title, async count =>
        {
            result = await transfer(count);
        });
        return (result, moved);
    }

    /// <summary>
    /// Draws a progress bar until the transfer has ended. A failure of the transfer is left to the caller.
    /// </summary>
    private static async Task ShowProgressBarAsync(
        string title,
        TransferCounter count,
        Task transfer,
        TimeProvider time
    )
    {
        IAnsiConsole console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new StderrConsoleOutput() });
        Progress progress = console
            .Progress()
            .AutoClear(true)
            .Columns(
                new TaskDescriptionColumn(),
                new ProgressBarColumn(),
                new PercentageColumn(),
                new DownloadedColumn(),
                new TransferSpeedColumn(),
                new SpinnerColumn()
            );
        await progress.StartAsync(async context =>
        {
            ProgressTask bar = context.AddTask(Markup.Escape(title));
            while (!transfer.IsCompleted)
            {
                UpdateBar(bar, title, count);
                await Task.WhenAny(transfer, Task.Delay(RefreshInterval, time, CancellationToken.None));
            }

            bar.Value = count.Bytes;
        });
    }

    private static void UpdateBar(ProgressTask bar, string title, TransferCounter count)
    {
        long? totalBytes = count.TotalBytes;
        long bytes = count.Bytes;
        bar.MaxValue = totalBytes ?? 1;
        bar.IsIndeterminate = totalBytes is null;
        bar.Value = bytes;

        string escapedTitle = Markup.Escape(title);
        bar.Description = count.Files > 0 ? $"{escapedTitle} ({count.Files} file(s))" : escapedTitle;
    }

    /// <summary>
    /// Standard error without <see cref="EscapingTextWriter"/>, because the bar is drawn with escape codes.
    /// </summary>
    private sealed class StderrConsoleOutput : IAnsiConsoleOutput
    {
        private readonly AnsiConsoleOutput _consoleOutput = new(Console.Error);

        public TextWriter Writer => EscapingTextWriter.RawError;

        public bool IsTerminal => true;

        public int Width => _consoleOutput.Width;

        public int Height => _consoleOutput.Height;

        public void SetEncoding(Encoding encoding)
        {
            // The terminal already uses the locale's encoding.
        }
    }
}

internal sealed record TransferView(long Files, long Bytes, double Seconds)
{
    /// <summary>The amount, the duration and the rate, as text.</summary>
    internal string Throughput
    {
        get
        {
            string duration = FormatDuration(TimeSpan.FromSeconds(Seconds));
            double bytesPerSecond = Seconds > 0 ? Bytes / Seconds : 0;
            return $"{FormatBytes(Bytes)} in {duration} ({FormatBytes(bytesPerSecond)}/s)";
        }
    }
}
