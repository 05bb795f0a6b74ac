using System.Text;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Hosting;
using Spectre.Console;

namespace Cairn.Cli.Objects;

/// <summary>
/// Shows a progress bar during a transfer. The bar is drawn only on a terminal, and on standard error so that data can go to standard
/// output.
/// </summary>
internal static class TransferProgress
{
    private static readonly TimeSpan RefreshInterval = TimeSpan.FromMilliseconds(100);

    /// <param name="total">The total number of bytes, or null if unknown.</param>
    /// <returns>The amount of data transferred and the time taken.</returns>
    public static async Task<TransferView> RunAsync(Invocation cli, string title, long? total, Func<TransferCounter, Task> transfer)
    {
        TransferCounter count = new();
        long started = cli.Time.GetTimestamp();
        Task running = transfer(count);
        if (!Console.IsErrorRedirected && !cli.IsJson)
        {
            await ShowProgressBarAsync(PrintableText.Sanitize(title), total, count, running, cli.Time);
        }

        await running;
        TimeSpan elapsed = cli.Time.GetElapsedTime(started);
        return new TransferView(count.Files, count.Bytes, Math.Round(elapsed.TotalSeconds, 3));
    }

    private static async Task ShowProgressBarAsync(string title, long? total, TransferCounter count, Task running, TimeProvider time)
    {
        IAnsiConsole console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new StderrConsoleOutput() });
        Progress progress = console.Progress()
            .AutoClear(true)
            .Columns(
                new TaskDescriptionColumn(),
                new ProgressBarColumn(),
                new PercentageColumn(),
                new DownloadedColumn(),
                new TransferSpeedColumn(),
                new SpinnerColumn());
        await progress.StartAsync(async context =>
        {
            ProgressTask bar = context.AddTask(Markup.Escape(title), maxValue: total ?? 1);
            bar.IsIndeterminate = total is null;
            while (!running.IsCompleted)
            {
                bar.Value = count.Bytes;
                bar.Description = count.Files > 0 ? $"{Markup.Escape(title)} ({count.Files} file(s))" : Markup.Escape(title);
                await Task.WhenAny(running, Task.Delay(RefreshInterval, time, CancellationToken.None));
            }

            bar.Value = count.Bytes;
        });
    }

    /// <summary>The bar is drawn with escape codes, which must bypass <see cref="EscapingTextWriter"/>.</summary>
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
