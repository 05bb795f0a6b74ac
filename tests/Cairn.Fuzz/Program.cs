using Cairn.Fuzz;

// These are the steps of 'scripts/soak fuzz'.
const string Usage = """
    usage: Cairn.Fuzz list                              print the names of the targets
           Cairn.Fuzz instrument DIRECTORY              instrument a copy of this program's directory
           Cairn.Fuzz prepare TARGET CORPUS DIRECTORY   write the initial inputs and the dictionary for AFL++
           Cairn.Fuzz serve TARGET                      run the inputs that AFL++ sends
           Cairn.Fuzz replay TARGET FILE...             run inputs, and print their failures
           Cairn.Fuzz save CORPUS DIRECTORY             replace a corpus with the inputs in a directory
    """;

switch (args)
{
    case ["list"]:
        Console.WriteLine(string.Join('\n', FuzzTarget.All.Select(static target => target.Name)));
        return 0;
    case ["instrument", string directory]:
        FuzzerAdapter.Instrument(directory);
        return 0;
    case ["prepare", string target, string corpus, string directory]:
        FuzzerAdapter.WriteStartingPoint(FuzzTarget.Get(target), corpus, directory);
        return 0;
    case ["serve", string target]:
        FuzzerAdapter.Serve(FuzzTarget.Get(target));
        return 0;
    case ["replay", string target, .. string[] files]:
        return Replay(FuzzTarget.Get(target), files);
    case ["save", string corpus, string directory]:
        CorpusFile.Replace(corpus, Directory.GetFiles(directory).Select(File.ReadAllBytes));
        return 0;
    default:
        Console.Error.WriteLine(Usage);
        return 2;
}

static int Replay(FuzzTarget target, string[] files)
{
    int exitCode = 0;
    foreach (string file in files)
    {
        byte[] input = File.ReadAllBytes(file);
        try
        {
            bool isAccepted = target.Run(input);
            Console.WriteLine($"{file}: {(isAccepted ? "accepted" : "refused")}");
        }
        catch (Exception failure)
        {
            Console.WriteLine($"{file}: {failure}");
            exitCode = 1;
        }
    }

    return exitCode;
}
