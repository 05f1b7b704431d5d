import FlotillaAPI
import FlotillaIO

/// `flotilla completion`: scripts that complete commands, options and their fixed values. Other words complete as files.
struct ShellCompletion {
    enum Shell: String, CaseIterable {
        case bash, zsh, fish
    }

    static let subcommand = Subcommand(
        description: CommandDescription(
            "flotilla completion",
            summary: "Prints a shell completion script. Load it with 'source <(flotilla completion bash)' in "
                + "~/.bashrc, with the same for zsh after compinit in ~/.zshrc, or with "
                + "'flotilla completion fish | source' in config.fish.",
            arguments: [Shell.allCases.map(\.rawValue).joined(separator: "|")])
    ) { options in
        guard let shell = Shell(rawValue: options.arguments[0]) else {
            throw options.fail("unknown shell \(options.arguments[0]); expected bash, zsh or fish")
        }
        let program = CommandLine.arguments[0].split(separator: "/").last.map(String.init) ?? "flotilla"
        Terminal.write(ShellCompletion(CommandTable(workflows: []), program: program).script(for: shell))
    }

    /// The completions that can follow a sequence of words.
    private struct Context {
        /// Globs for the words before the cursor, joined by spaces and with one at each end.
        var patterns: [(words: String, isPrefix: Bool)]
        var words: [(word: String, help: String)] = []
        var options: [CommandDescription.Option] = []
    }

    /// The first match applies.
    private let contexts: [Context]
    private let program: String
    private let function: String

    init(_ table: CommandTable, program: String) {
        self.program = program
        function = "_" + String(program.map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "_" })
        let help = CommandDescription.Option.flag("help", "show the help")
        func context(of command: Subcommand) -> Context {
            Context(
                patterns: command.spellings.map { ($0.joined(separator: " "), true) },
                words: Self.choices(command.description.arguments.first).map { ($0, "") },
                options: command.description.options.filter { !$0.isHidden } + [help])
        }
        var contexts = table.commands.filter { $0.words.count == 2 }.map(context(of:))
        var root = Context(patterns: [("", false)], options: [help, .flag("version", "show the version")])
        for noun in table.nouns {
            let commands = table.commands(under: noun)
            let own = commands.first { $0.words.count == 1 }
            let verbs = commands.filter { $0.words.count == 2 }.map { (word: $0.words[1], help: $0.abstract) }
            if !verbs.isEmpty {
                let options = own.map { context(of: $0).options } ?? [help]
                contexts.append(Context(patterns: [(noun, false)], words: verbs, options: options))
            }
            if let own { contexts.append(context(of: own)) }
            root.words.append((noun, own?.abstract ?? verbs.map(\.word).joined(separator: ", ")))
        }
        self.contexts = contexts + [root]
    }

    func script(for shell: Shell) -> String {
        switch shell {
        case .bash: bash
        case .zsh: zsh
        case .fish: fish
        }
    }

    private var bash: String {
        """
        \(function)() {
            local current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD - 1]} IFS=$' \\n'
            local -a choices=() flags=()
            # Bash splits --option=value into three words.
            if [[ $current == = ]]; then current=; elif [[ $previous == = ]]; then previous=${COMP_WORDS[COMP_CWORD - 2]}; fi
            case " ${COMP_WORDS[*]:1:COMP_CWORD-1} " in
        \(branches { word, _ in word })
            esac
            [[ $current == -* ]] && choices=("${flags[@]}")
            COMPREPLY=($(compgen -W "${choices[*]}" -- "$current"))
        }
        complete -o default -F \(function) \(Self.quoted(program))

        """
    }

    private var zsh: String {
        """
        #compdef \(program)
        \(function)() {
            local previous=${words[CURRENT - 1]}
            local -a choices flags
            if [[ $PREFIX == --*=* ]]; then previous=${PREFIX%%=*}; compset -P 1 '*='; fi
            case " ${(j: :)${(@)words[2,CURRENT - 1]}} " in
        \(branches { word, help in Self.quoted(help.isEmpty ? word : "\(word):\(help)") })
            esac
            [[ $PREFIX == -* ]] && choices=("${flags[@]}")
            if (( $#choices )); then _describe \(Self.quoted(program)) choices; else _files; fi
        }
        # Autoloaded from $fpath, this file is the function's first call. Sourced, it registers the function.
        if [[ ${zsh_eval_context[-1]} == loadautofunc ]]; then \(function) "$@"; else compdef \(function) \
        \(Self.quoted(program)); fi

        """
    }

    /// The branches of a `case` statement, whose syntax bash and zsh share.
    private func branches(item: (_ word: String, _ help: String) -> String) -> String {
        contexts.map { context in
            let patterns = context.patterns.map { "' \($0.words) '" + ($0.isPrefix ? "*" : "") }
            var lines = [
                "choices=(\(context.words.map { item($0.word, $0.help) }.joined(separator: " ")))",
                "flags=(\(context.options.map { item("--" + $0.name, $0.help) }.joined(separator: " ")))",
            ]
            for option in context.options {
                let choices = Self.choices(option.placeholder).joined(separator: " ")
                if !choices.isEmpty { lines.append("[[ $previous == --\(option.name) ]] && choices=(\(choices))") }
            }
            return "    \(patterns.joined(separator: "|")))\n" + lines.map { "        \($0)\n" }.joined() + "        ;;"
        }.joined(separator: "\n")
    }

    private var fish: String {
        var lines = [
            "function \(function)_in", "    set -l words (commandline -opc)", "    set -e words[1]",
            "    switch \" $words \"",
        ]
        for (number, context) in contexts.enumerated() {
            let patterns = context.patterns.map { "' \($0.words) \($0.isPrefix ? "*" : "")'" }
            lines += ["        case \(patterns.joined(separator: " "))", "            test $argv[1] = \(number)"]
        }
        lines += ["        case '*'", "            return 1", "    end", "end"]
        for (number, context) in contexts.enumerated() {
            let lead = "complete -c \(Self.quoted(program)) -n '\(function)_in \(number)'"
            lines += context.words.map { "\(lead) -f -a \($0.word) -d \(Self.quoted($0.help))" }
            for option in context.options {
                let choices = Self.choices(option.placeholder).joined(separator: " ")
                let value = option.placeholder == nil ? "" : choices.isEmpty ? " -r" : " -x -a '\(choices)'"
                lines.append("\(lead) -l \(option.name)\(value) -d \(Self.quoted(option.help))")
            }
        }
        return lines.map { $0 + "\n" }.joined()
    }

    /// The values of a placeholder such as "voter|learner". Empty if any part stands for something else, as "N" does.
    private static func choices(_ placeholder: String?) -> [String] {
        let parts = (placeholder ?? "").split(separator: "|").map(String.init)
        let areWords = parts.allSatisfy { $0.first?.isLowercase == true && $0.allSatisfy { $0.isLetter || $0 == "-" } }
        return parts.count > 1 && areWords ? parts : []
    }

    private static func quoted(_ text: String) -> String { "'" + text.replacing("'", with: #"'\''"#) + "'" }
}
